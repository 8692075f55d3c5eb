"""Clients for vendor APIs, the cluster, the registry and local tools. They declare no resources."""
