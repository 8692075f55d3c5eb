"""The CA that verifies Cloudflare's client certificate (Authenticated Origin Pulls)."""

import os
from pathlib import Path
from typing import Final

_OVERRIDE: Final = Path(os.environ.get("HONEYDUE_ORIGIN_PULL_CA") or "-")
# From https://developers.cloudflare.com/ssl/static/authenticated_origin_pull_ca.pem
_BUNDLED: Final = Path(__file__).with_name("origin_pull_ca.pem")
_CA_FILE: Final = _OVERRIDE if _OVERRIDE.is_file() else _BUNDLED
ORIGIN_PULL_CA: Final = _CA_FILE.read_text()
"""The CA of the client certificate that Cloudflare presents to the nodes.

It expires on 2029-11-01. HONEYDUE_ORIGIN_PULL_CA overrides the file, for use with a fake
Cloudflare.
"""
