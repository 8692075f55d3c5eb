"""What `ops init` asks, checks and writes into a new settings file."""
