"""What the program needs while an old cluster exists. docs/moving-in.md says how to delete it."""
