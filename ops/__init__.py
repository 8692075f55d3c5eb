"""The operator's commands: `ops`."""
