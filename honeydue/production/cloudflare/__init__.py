"""Cloudflare. Most modules named after a noun declare resources. Those after a verb query it."""
