"""The old cluster, which was set up by hand. Only `init --from` and `move` need this folder."""
