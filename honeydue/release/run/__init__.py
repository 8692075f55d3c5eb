"""The steps of `pulumi up`, from loading the plan to pruning. deploy.py lists them in order."""
