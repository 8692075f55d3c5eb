"""Simulates a manually built cluster, to practise the move from it (docs/moving-in.md)."""
