"""One module per command, with its options and its steps. Commands never import each other."""
