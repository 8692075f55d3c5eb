"""Waits for rollouts, and runs Jobs. `production.application` only declares them."""
