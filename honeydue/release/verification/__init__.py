"""Runs the canary, the smoke test and the observation of new pods, with the rules in health/."""
