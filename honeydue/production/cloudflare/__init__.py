"""Cloudflare. A module named after a noun declares resources, and one after a verb queries."""
