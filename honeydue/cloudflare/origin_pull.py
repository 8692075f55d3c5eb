"""How the nodes recognize Cloudflare."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

_GIVEN: Final = Path(os.environ.get("HONEYDUE_ORIGIN_PULL_CA") or "-")
ORIGIN_PULL_CA_URL: Final = (
    "https://developers.cloudflare.com/ssl/static/authenticated_origin_pull_ca.pem"
)
ORIGIN_PULL_CA: Final = (
    _GIVEN if _GIVEN.is_file() else Path(__file__).with_name("origin_pull_ca.pem")
).read_text()
"""The CA of the client certificate that Cloudflare shows to the nodes. It expires on 2029-11-01.
HONEYDUE_ORIGIN_PULL_CA names another file, where a stand-in plays Cloudflare."""
