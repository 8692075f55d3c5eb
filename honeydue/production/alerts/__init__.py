"""The heartbeat: a pod that monitors the cluster and sends alerts through Healthchecks.io."""
