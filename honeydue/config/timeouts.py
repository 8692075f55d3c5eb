"""How long each part of the way from Cloudflare to a pod keeps a connection and a request.

The side that sends must close an idle connection first. Else a request can arrive on a connection
that the other side is just closing: a GET is sent again, a POST fails. The picture is in the book:
docs/book/06-services.md.
"""

from __future__ import annotations

from typing import Final

UPLOAD_SECONDS: Final = 600
"""How long a request may take to arrive. Traefik's own limit of 60 cuts off uploads from phones."""
GRACE_SECONDS: Final = UPLOAD_SECONDS + 60
"""How long a terminating pod may go on with the requests that it has. With nothing to do it exits
at once."""
TRAEFIK_DRAIN_SECONDS: Final = 60
"""How long Traefik may finish its requests when it terminates. Keep it short: its port is closed
meanwhile. Long uploads have ended before, while `ops nodes` drained the node."""

TRAEFIK_IDLE_SECONDS: Final = 960
"""Cloudflare closes after 900:
https://developers.cloudflare.com/fundamentals/reference/connection-limits/"""
POD_IDLE_SECONDS: Final = 4
"""Traefik closes an idle connection to a pod after this time. Node.js closes after 5."""

EDGE_SECONDS: Final = 30
"""Until all of Cloudflare's machines know a changed setting of the zone."""

OPTIONAL_SECONDS: Final = 4
"""How long a run waits for an answer that it can do without."""

ROLLOUT_SECONDS: Final = 600
"""A rollout without progress for so long has failed."""
PRE_DEPLOY_SECONDS: Final = 3600
"""How long `up` waits for a `preDeploy`. The Job goes on after that."""


def rollout_seconds(start_seconds: int) -> int:
    """Longer than a pod's start may take, by six minutes for its image and its node."""
    return max(ROLLOUT_SECONDS, start_seconds + 360)
