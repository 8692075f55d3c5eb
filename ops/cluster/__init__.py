"""Operations on the running cluster: locking, logs, one-off pods and node maintenance."""
