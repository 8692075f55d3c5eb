"""What the program needs from Pulumi itself: the state, the CLI's version and SDK internals."""
