"""What the table of services declares in the cluster."""
