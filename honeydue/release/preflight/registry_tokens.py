"""Tries a changed registry token before the run stores it.

Otherwise a mistake would show only later: in the next build, or when a new node pulls an image.
"""

from dataclasses import replace

import pulumi

from honeydue import suggest
from honeydue.clients import registry
from honeydue.config import changes
from honeydue.config.changes import READING_TOKEN, WRITING_TOKEN
from honeydue.config.models import services
from honeydue.config.timeouts import OPTIONAL_SECONDS
from honeydue.errors import OpsError
from honeydue.release.planning.plan import Plan


def check(plan: Plan) -> None:
    """Raise OpsError if the registry rejects a changed token. Only warn if it is unreachable.

    In a rebuild, a rejected token for pushing is only a warning too.
    """
    settings = plan.settings
    if not (reader := registry.read_only_credentials(settings)):
        return
    reader = replace(reader, timeout=OPTIONAL_SECONDS)
    changed = changes.difference(plan.history.infrastructure, settings.config)

    is_new_login = "docker:registryAuth" in changed
    if is_new_login and _is_rejected(READING_TOKEN, registry.has_permission(reader, "", "read")):
        raise _explain_rejection(reader, READING_TOKEN, "pull images")

    built = services.select_built(settings.services)
    is_new_writer = is_new_login or any(path.startswith("honeydue:registry") for path in changed)
    if is_new_writer and settings.registry and built:
        writer = replace(registry.push_credentials(settings), timeout=OPTIONAL_SECONDS)
        image = f"{settings.image_prefix}-{built[0].name}".removeprefix(f"{writer.server}/")
        if _is_rejected(WRITING_TOKEN, registry.has_permission(writer, image, "write")):
            error = _explain_rejection(writer, WRITING_TOKEN, f"push {image}")
            if not plan.replaces_lost_servers:
                raise error
            pulumi.log.warn(str(error))  # Production may be down, and its images usually exist.


def _is_rejected(setting: str, is_allowed: bool | None) -> bool:
    """Return True if `is_allowed` is False. For None, warn that the registry is unreachable."""
    if is_allowed is None:
        pulumi.log.warn(f"could not check {setting}, because the registry is unreachable")
    return is_allowed is False


def _explain_rejection(credentials: registry.Credentials, setting: str, purpose: str) -> OpsError:
    command = suggest.pulumi("config set --secret --path", setting)
    what = f"{credentials.server} rejects {setting}"
    return OpsError(what, f"set a token with which {credentials.username} may {purpose}: {command}")
