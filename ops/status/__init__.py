"""Implements `ops status`: takes a snapshot of production, checks it and formats the result."""
