"""Builds the images of a commit, and resolves them to digests."""
