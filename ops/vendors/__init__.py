"""Reads Hetzner, Cloudflare, the registry, the backups' bucket and K3s's releases."""
