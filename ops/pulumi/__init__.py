"""Pulumi's stack: its settings, state, history and passphrase."""
