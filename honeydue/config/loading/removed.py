"""What to write instead of a setting that version 4 has removed, or that only other tools have."""

from __future__ import annotations

from typing import Final

from honeydue.config.models.base import Place, names_in
from honeydue.config.models.database import VARIABLES

_PASSWORD: Final = (
    "without Cloudflare Access, its hosts would be public. Give their services "
    "`middlewares: [{ basicAuth: { secret: ADMIN_USERS } }]`"
)
_REMOVED: Final = {
    "preset": "state its variables and ports",  # preset.py lists them.
    "inherited": "nothing replaces it, because imported values need no exemption",
    "dns.adminEmails": _PASSWORD,
    "dns.adminHosts": _PASSWORD,
    "database.maxConnections": "size the pool yourself, as with environment.DB_MAX_OPEN_CONNS",
    **{f"database.{part}": f"move its value to honeydue:{VARIABLES[part]}" for part in VARIABLES},
    "services.extends": (
        "copy the other service's build or image, entrypoint, environment, secrets, files, calls, "
        "egress, user, writable, cpu, memory and disk"
    ),
    "services.database": (
        "store each of these variables in honeydue:secrets, list it in the service's `secrets`, "
        "and add the database's port to its `egress`"
    ),
}

_VOLUME: Final = (
    "delete it: a volume's data would be lost with its node. Use a bucket or a managed service, "
    "and `writable` for temporary files"
)
_PRE_DEPLOY: Final = "write preDeploy: [PROGRAM, ARGUMENT]"
_REPLICAS: Final = "set replicas, because the cluster has a fixed size"
_OF_OTHER_TOOLS: Final = {
    **dict.fromkeys(("services.volume", "services.volumes"), _VOLUME),
    **dict.fromkeys(("services.autoscale", "services.autoscaling"), _REPLICAS),
    **dict.fromkeys(("services.release_command", "services.releaseCommand"), _PRE_DEPLOY),
    "services.preDeployCommand": _PRE_DEPLOY,
    "services.env": "did you mean environment? If so, rename it",
    "services.depends_on": "list the services that this one connects to in `calls`",
    "services.ports": "set port and hosts. For other ports inside the cluster, set expose",
}


def replacement(place: Place) -> str:
    """Return what replaces this setting of version 3.6, or "" if it is not a removed one."""
    return _REMOVED.get(_without_the_service(place), "")


def was_in_3_6(unknown: Place) -> bool:
    """Return True if version 3.6 knew this unknown setting. It accepted any middleware."""
    return bool(replacement(unknown)) or unknown[2:3] == ("middlewares",)


def equivalent(place: Place) -> str:
    """Return what to write instead of a field of Compose, Fly or Render, or else ""."""
    return _OF_OTHER_TOOLS.get(_without_the_service(place), "")


def _without_the_service(place: Place) -> str:
    names = names_in(place)
    if names[:1] == ("services",):
        names = ("services", *names[2:])
    return ".".join(names)
