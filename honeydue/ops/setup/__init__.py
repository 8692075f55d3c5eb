"""The prompts and checks with which `ops init` fills in a new stack file."""
