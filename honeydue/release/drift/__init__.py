"""Detects manual changes to the cluster's objects, and reverts them."""
