"""Implements `ops status`: takes readings of production, checks it and formats the result."""
