"""How a change reaches production, and how it is recorded. Begin with run.py."""
