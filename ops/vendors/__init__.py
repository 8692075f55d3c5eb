"""Access to Hetzner, Cloudflare, the image registry, the backup bucket and K3s releases."""
