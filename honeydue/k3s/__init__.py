"""K3s on a node: its releases, the keys of the cluster, and what cloud-init writes."""
