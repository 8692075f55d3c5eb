"""The steps of `ops database`. Start with switch.py."""
