"""Observes production without changing it: why pods fail, the access log and the public URLs."""
