"""The names of a stack. They follow from its own name, so a second stack beside production needs no
setting that differs, and a copied settings file takes nothing of production's."""

from __future__ import annotations

import re
from typing import Final

PRODUCTION: Final = "prod"
APPLICATION: Final = "honeydue"
HOSTS: Final = ("api", "admin", "landing")


def cluster(stack: str) -> str:
    """`honeydue`, or `honeydue-staging`: servers, network and images are named after it."""
    return APPLICATION if stack == PRODUCTION else f"{APPLICATION}-{_label(stack)}"


def database(stack: str) -> str:
    return cluster(stack).replace("-", "_")


def hosts(stack: str, zone: str) -> dict[str, str]:
    """The default hosts. Cloudflare's free certificate covers only one level below the zone."""
    if stack == PRODUCTION:
        return {"api": f"api.{zone}", "admin": f"admin.{zone}", "landing": zone}
    own = f"{_label(stack)}.{zone}"
    return {"api": f"api-{own}", "admin": f"admin-{own}", "landing": own}


def _label(stack: str) -> str:
    """The stack's name as a part of host names and server names."""
    return re.sub(r"[^a-z0-9]+", "-", stack.lower()).strip("-")
