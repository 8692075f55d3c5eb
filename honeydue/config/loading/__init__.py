"""Parses a stack's config into the models, checks it, and explains its errors."""
