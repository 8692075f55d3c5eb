"""Runs a real image registry (Gitea) and image builder (BuildKit with buildx) on loopback."""
