"""The Redis that services use as a cache and queue, and its standby."""
