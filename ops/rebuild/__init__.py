"""`ops rebuild`: the plan, the preflight checks, and the steps."""
