"""Access to a Pulumi stack: its settings, state, history and passphrase."""
