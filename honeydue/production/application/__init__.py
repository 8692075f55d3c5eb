"""The Kubernetes resources that are generated from the services config."""
