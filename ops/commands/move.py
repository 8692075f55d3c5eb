"""`ops move`. Its code is in a folder that can be deleted afterwards."""

from ops.moving.command import app

__all__ = ["app"]
