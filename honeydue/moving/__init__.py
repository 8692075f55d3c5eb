"""Supports running alongside an old cluster. docs/moving-in.md explains how to delete this."""
