"""Whatever asks something: vendors, the cluster, the registry, tools. It declares no resource."""
