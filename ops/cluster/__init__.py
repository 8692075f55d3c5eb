"""The running cluster: its health, the causes of its problems, and its locks."""
