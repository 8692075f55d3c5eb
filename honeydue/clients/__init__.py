"""Clients for the vendors, the registry, Kubernetes and Pulumi. They declare no resources."""
