"""The names of a stack. They follow from its own name, so a second stack beside production needs no
setting that differs, and a copied settings file takes nothing of production's."""

from __future__ import annotations

import re
from typing import Final

PRODUCTION: Final = "prod"
TRIAL: Final = "trial"
APPLICATION: Final = "honeydue"
SCHEMA_COMMENT: Final = "# yaml-language-server: $schema=docs/reference/stack.schema.json"
"""The first line of a stack file. It enables completion and validation in editors."""


def cluster(stack: str) -> str:
    """`honeydue`, or `honeydue-staging`: servers, network and images are named after it."""
    return APPLICATION if stack == PRODUCTION else f"{APPLICATION}-{_label(stack)}"


def database(stack: str) -> str:
    """The default of POSTGRES_DB: `honeydue`, or `honeydue_staging`."""
    return cluster(stack).replace("-", "_")


def suffix(stack: str) -> str:
    """What the stack adds to the names of its hosts."""
    return "" if stack == PRODUCTION else _label(stack)


def host(entry: str, zone: str, suffix: str) -> str:
    """Completes an entry of `hosts`, and keeps its path.

        app       app.myhoneydue.com    app-staging.myhoneydue.com
        @         myhoneydue.com        staging.myhoneydue.com

    A name with a dot is complete already.
    """
    name, slash, path = entry.rstrip("/").partition("/")
    if "." not in name:
        label = "-".join(filter(None, (name.removeprefix("@"), suffix)))
        name = f"{label}.{zone}" if label else zone
    return name + slash + path


def host_problem(host: str, zone: str) -> str:
    """Says why Cloudflare cannot serve this host. Empty when it can."""
    if not f".{host}".endswith(f".{zone}"):
        return f"is not in the zone {zone}"
    label = host.removesuffix(zone).removesuffix(".")
    if "." in label:
        return f"is more than one level below {zone}; Cloudflare's free certificate covers one"
    return "is longer than the 63 characters of a DNS label" if len(label) > 63 else ""


def _label(stack: str) -> str:
    """The stack's name as a part of host names and server names."""
    return re.sub(r"[^a-z0-9]+", "-", stack.lower()).strip("-")
