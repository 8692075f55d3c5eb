"""The steps of `pulumi up`, from loading the plan to pruning. run.py lists them in order."""
