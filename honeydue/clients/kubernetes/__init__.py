"""The Kubernetes API client, with failover between managers, and helpers for its objects."""
