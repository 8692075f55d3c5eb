"""K3s node setup: versions, the cluster's PKI, and the cloud-init configuration."""
