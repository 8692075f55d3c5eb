"""Stack settings and their validation. This package uses neither Pulumi nor the network."""
