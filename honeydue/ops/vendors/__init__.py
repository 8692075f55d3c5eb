"""What exists at the vendors, in the registry and in the bucket, and state repair based on it."""
