"""The running cluster: drift and lost servers, the lock, logs, one-off pods and maintenance."""
