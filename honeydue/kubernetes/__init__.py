"""What every cluster has, whatever the table of services says."""
