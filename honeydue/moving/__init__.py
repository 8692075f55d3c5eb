"""Supports moving from an old cluster to this one with `ops move`.

docs/moving-in.md explains how to delete this package afterwards.
"""
