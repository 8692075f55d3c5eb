"""Implements `ops status`: takes a readings of production, checks it and formats the result."""
