"""Waits for rollouts, and runs Jobs. `honeydue.application` only declares them."""
