"""The heartbeat: a pod that evaluates the health rules and reports to Healthchecks."""
