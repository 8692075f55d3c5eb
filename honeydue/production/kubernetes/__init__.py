"""Cluster components that exist regardless of which services are configured."""
