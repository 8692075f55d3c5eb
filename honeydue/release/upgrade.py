"""Reads Pulumi state that was written by earlier versions of this program."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from typing import Any, Final

from honeydue.clients.kubernetes import name_in
from honeydue.config import changes, services
from honeydue.config.settings import Settings
from honeydue.errors import OpsError
from honeydue.release.history import History, Revision
from honeydue.release.release import Release

_OLD_DIRECT_HOST: Final = "honeydue:database.backups.host"


def old_history(stashes: Mapping[str, Any]) -> History:
    """Convert a release history from its old storage format, preserving revision numbers.

    At commit 6228cac8, this program stored it in two Stash resources, `releases` and `attempt`.
    """
    stored = stashes.get("releases", {})
    records = [*filter(None, [stored.get("unverified")]), *stored.get("records", ())]
    releases = [Release.model_validate_json(record["release"]) for record in records]
    direct_host = changes.value(json.loads(stashes.get("infrastructure", "{}")), _OLD_DIRECT_HOST)
    history = History(rollouts=stored.get("rollouts", {}))
    for record, release in zip(records[::-1], releases[::-1], strict=True):
        is_same_server = release.database.split("/")[0] == releases[0].database.split("/")[0]
        moved = {changes.DIRECT_HOST: direct_host if is_same_server else None}
        settings = {"settings": changes.applied(release.settings, moved)}
        history = history.appended(_revision(record, record["number"]))
        history = history.with_release(release.model_copy(update=settings)).succeeded()
    attempt = stashes.get("attempt", {})
    if attempt.get("number", 0) != stored.get("completedAttempt", 0):
        number = history.next_number  # Its settings were not stored, so this key has no release.
        history = history.appended(_revision(attempt, number)).with_results(release=number)
    return history


def _revision(old: Mapping[str, Any], number: int) -> Revision:
    return Revision(
        number=number,
        time=old.get("time", ""),
        user=old.get("who", ""),
        action="rollback" if old.get("rollbackTo") else "deploy",
        status="pending",
        changed=tuple(map(changes.short_name, old["changed"])),
        commit=old.get("commit", ""),
        commits={"application": old["commit"]} if old.get("commit") else {},
        rollback_to=old.get("rollbackTo"),
        code_only=old["codeOnly"],
        failing_before=old.get("failingBefore", ()),
    )


def infrastructure(stored: changes.Config) -> dict[str, Any]:
    """Return the stored infrastructure settings without the obsolete `database.backups.host`.

    That setting is now `database.directHost`, and is stored with each release.
    """
    return changes.applied(stored, {_OLD_DIRECT_HOST: None})


def require_declared_egress(settings: Settings, policies: Iterable[Mapping[str, Any]]) -> None:
    """Raise OpsError if upgrading this program would close an outbound port of a service.

    Version 2.0 opened some ports implicitly. They must now be listed in the service's `egress`.

    `policies` are the NetworkPolicies in Pulumi's state.
    """
    closing = _closing_ports(settings, policies)
    if not closing:
        return
    lines = [
        f"to keep the ports open, add this to the services in Pulumi.{settings.stack}.yaml (to "
        "close them, set `egress: []`)"
    ]
    lines += [f"  {name}: egress: {sorted(closing[name])}" for name in sorted(closing)]
    if not settings.preset:
        lines.append("If this stack runs honeyDue, add `honeydue:preset: honeydue` first.")
    what = "nothing was changed: egress ports that are currently open would be closed"
    raise OpsError(what, "\n       ".join(lines))


def _closing_ports(
    settings: Settings, policies: Iterable[Mapping[str, Any]]
) -> dict[str, set[int]]:
    pods = {pod.name: pod for pod in services.with_pre_deploy_jobs(settings.services)}
    written = settings.config["honeydue:services"]
    closing: dict[str, set[int]] = {}
    for spec in (old["spec"] for old in policies if name_in(old).startswith("allow-external")):
        ports = {entry["port"] for entry in spec["egress"][0]["ports"]}
        for name in pods.keys() & spec["podSelector"]["matchExpressions"][0]["values"]:
            closed = ports.difference(settings.egress_of(pods[name]))
            if closed and "egress" not in written[pods[name].service_name]:
                closing.setdefault(pods[name].service_name, {*pods[name].egress}).update(closed)
    return closing
