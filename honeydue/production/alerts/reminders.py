"""What `ops status` and the warning alert ask for after a move. None of it blocks a deploy."""

import json
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import date, timedelta
from typing import Final

from honeydue import suggest
from honeydue.clients.cloudflare import Record, zone_of
from honeydue.clients.pulumi.state import State, Type
from honeydue.config.changes import Config
from honeydue.config.infrastructure import read_infrastructure
from honeydue.config.loading.parsing import read_services
from honeydue.config.models import services
from honeydue.config.models.settings import Settings
from honeydue.errors import OpsError
from honeydue.health.expiry import Reminder
from honeydue.health.records import is_ours
from honeydue.production.cloudflare.check_zone import Owner, find_other_origins

ANNOTATION: Final = "honeydue.com/reminders"
"""The heartbeat's annotation, from which a run without Cloudflare takes the last reminders."""
CLEAN_UP_AFTER: Final = timedelta(weeks=2)


def find_reminders(
    config: Config, shell: suggest.Shell, stack: str, read: Callable[[], Sequence[Record]]
) -> list[Reminder]:
    """Return the reminder to clean up after a move, or to leave the SSL mode `flexible`.

    There is at most one, and it may not be due yet. `read` returns the zone's records, and may
    raise OpsError. It is called only during a move or in that mode.
    """
    infrastructure = read_infrastructure(config)
    if not infrastructure.is_moving and infrastructure.ssl != "flexible":
        return []
    records, hosts = read(), services.hosts(read_services(stack, config).values())
    deploy = shell.command("ops", "deploy --settings-only")
    if infrastructure.is_moving:  # Only the renamed DNS records show when the users moved.
        renamed = [
            record.modified_on for record in records if is_ours(record) and record.name in hosts
        ]
        if not renamed:
            return []
        moved = min(renamed).date()
        cause = (
            f"the users moved on {moved}. Until the clean-up, the zone keeps the old cluster's "
            "SSL mode, which may not encrypt, and no image is deleted"
        )
        remove = shell.command("pulumi", "config rm honeydue:move")
        fix = f"delete the old servers and their DNS records, then: {remove} && {deploy}"
        return [Reminder(str(moved + CLEAN_UP_AFTER), "the move", "not cleaned up", cause, fix)]
    owner = Owner(infrastructure.cluster_name(stack), stack)
    if not hosts or find_other_origins(records, owner, hosts, infrastructure.zone):
        return []
    cause = "honeydue:dns.ssl is flexible, so passwords cross the internet unencrypted. "
    cause += "No other host in the zone needs that mode"
    edits = ["config set --path honeydue:dns.ssl strict"]
    if not infrastructure.manages_zone:
        edits.append("config rm --path honeydue:dns.manageZone")
    fix = " && ".join([*(shell.command("pulumi", edit) for edit in edits), deploy])
    return [Reminder(str(date.min), "the zone", "not encrypted", cause, fix)]


def find_heartbeat_reminders(
    settings: Settings, previous: State, *, is_offline: bool
) -> list[Reminder]:
    """Return the reminders for the heartbeat's config, after querying Cloudflare if needed.

    If alerts are off, the run is offline or the query fails, it returns the deployed ones instead.
    The pod itself cannot read the zone.
    """
    if settings.alerts and not is_offline:
        with suppress(OpsError):
            shell, stack = suggest.Shell(settings.stack), settings.stack
            return find_reminders(
                settings.config, shell, stack, lambda: zone_of(settings, optional=True).records()
            )
    for deployment in previous.of_type(Type.DEPLOYMENT):
        if stored := deployment.get("metadata", {}).get("annotations", {}).get(ANNOTATION):
            return list(json.loads(stored))
    return []
