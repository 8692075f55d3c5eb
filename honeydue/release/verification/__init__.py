"""Decides whether a release works: the canary, the smoke test and the observation of new pods."""
