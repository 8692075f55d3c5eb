"""Validation of a service's Traefik middlewares, and of the user lists that they read."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

from honeydue.config.models.base import Error, Instructions
from honeydue.config.models.middlewares import gets_requests
from honeydue.config.models.services import Service, Services

CORRECT_IT: Final = Instructions(
    "correct it in Pulumi.{stack}.yaml (docs/book/05-traefik.md#middlewares)"
)
_USERS: Final = {
    "basicAuth": (r"[^:]+:(\$\w+\$|\{SHA\})[^:]+", "htpasswd -nB USER |"),
    "digestAuth": (r"[^:]+:[^:]*:[0-9a-f]{32}", "< FILE_OF_HTDIGEST"),
}
"""The user list format of each Traefik authentication middleware.

Each value holds the pattern of one line, and a shell snippet that feeds such a list to `pulumi
config set`.
"""


def errors(service: Service, declared: Services) -> Iterator[Error]:
    """Validate a service's Traefik middlewares, and reject any that no request would reach."""
    for index, entry in enumerate(service.middlewares):
        place = ("middlewares", index)
        if not re.fullmatch("[A-Za-z]{1,30}", entry.kind):
            yield place, "is not a Traefik middleware", CORRECT_IT
        elif entry.kind in _USERS and not entry.secret:
            fix = Instructions(
                f"write {entry.kind}: {{ secret: NAME }}, with a name in honeydue:secrets"
            )
            yield place, "must reference a secret that contains its user list", fix
        elif entry.callee and entry.callee not in declared:
            yield place, f"references {entry.callee}, but there is no such service", CORRECT_IT
        elif entry.callee and not declared[entry.callee].port:
            yield (
                place,
                f"references {entry.callee}, which has no port",
                Instructions("set its port"),
            )
        elif not gets_requests(entry, service, declared):
            hosts = ", ".join(service.hosts) or "none"
            yield place, f"matches no request. The service's hosts are: {hosts}", CORRECT_IT


def user_errors(service: Service, secrets: Mapping[str, object]) -> Iterator[Error]:
    """Validate the secrets that hold the user lists of basicAuth and digestAuth middlewares.

    Traefik accepts a plaintext password in such a list, but then rejects every login. Each error's
    path is the name of the secret.
    """
    for entry in service.middlewares:
        if entry.secret and entry.secret in secrets:
            line, source = _USERS[entry.kind]
            lines = [text for text in str(secrets[entry.secret]).splitlines() if text]
            if not lines or not all(re.fullmatch(line, text) for text in lines):
                setting = f"honeydue:secrets.{entry.secret}"
                command = f"pulumi config set -s {{stack}} --secret --path {setting}"
                fix = f"{source} {command}" if source.endswith("|") else f"{command} {source}"
                cause = (
                    f"must list one user and hash per line: {service.name} uses it for {entry.kind}"
                )
                yield (entry.secret,), cause, Instructions(fix)
