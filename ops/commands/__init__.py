"""A file for each command: its options, then a list of steps. None imports another."""
