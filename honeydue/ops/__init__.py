"""The `ops` command-line tool."""
