"""The steps of `ops database`."""
