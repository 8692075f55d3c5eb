"""Plans, deploys, verifies and records releases. Start reading at run/deploy.py."""
