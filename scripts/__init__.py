"""Maintenance scripts. Each is run by the `make` target of the same name."""
