"""Deploys, verifies and records releases. Start reading at run.py."""
