"""The rule of mistakes.py that mail is not sent through a port which Hetzner blocks."""

import re
from collections.abc import Iterator
from typing import Final

from honeydue.advice import Step, advise
from honeydue.config.loading.messages import suggest_set_command
from honeydue.config.models.base import Error, Place
from honeydue.config.models.services import Service
from honeydue.config.models.settings import Settings
from honeydue.config.models.texts import expand_variables
from honeydue.config.stacks import APPLICATION

_BLOCKED_PORTS: Final = ("25", "465")
_CLUSTER_SUFFIX: Final = rf"\.{APPLICATION}(\.svc(\.cluster\.local)?)?$"


def find_errors(settings: Settings) -> Iterator[Error]:
    """Yield an error for each EMAIL_PORT that is blocked, unless a service lists it in `egress`.

    Hetzner unblocks these ports on request, for the whole account, so one such entry is enough.
    """
    blocked = set(_BLOCKED_PORTS)
    for service in settings.services.values():
        blocked.difference_update(map(str, service.egress))
    senders: dict[Place, str] = {}
    for service in settings.services.values():
        values = expand_variables(service, settings)
        host = re.sub(_CLUSTER_SUFFIX, "", values.get("EMAIL_HOST", ""))
        if host and host not in settings.services and values.get("EMAIL_PORT") in blocked:
            senders.setdefault(_locate_port(service, settings), service.name)
    for place, sender in senders.items():
        if place[0] == "secrets":
            command = suggest_set_command(settings.stack, place, "echo 587 |", secret=True)
        else:
            command = suggest_set_command(settings.stack, place, "587")
        fix = advise(
            Step("to use the usual port for STARTTLS", command),
            f"If Hetzner has unblocked yours, add it to honeydue:services.{sender}.egress",
        )
        yield Error(place, "is a port that Hetzner blocks, so no mail could be sent", fix)


def _locate_port(service: Service, settings: Settings) -> Place:
    """Return the setting from which a service gets EMAIL_PORT."""
    name = "EMAIL_PORT"
    if name in service.environment:
        return "services", service.name, "environment", name
    if name in settings.secret_values_of(service):
        return "secrets", service.key_of(name)
    return "environment", name
