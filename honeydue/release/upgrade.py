"""The first run on a production of version 2.0, which guessed the open ports from variables."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from honeydue.clients.kubernetes import name_in
from honeydue.config import services
from honeydue.config.settings import Settings
from honeydue.errors import OpsError


def require_declared_egress(settings: Settings, policies: Iterable[Mapping[str, Any]]) -> None:
    """Refuse to close a port of a row that has no `egress`. `policies`: those of the state."""
    closing = _closing_ports(settings, policies)
    if not closing:
        return
    lines = [f"add this to the rows in Pulumi.{settings.stack}.yaml; `egress: []` closes them"]
    lines += [f"  {row}: egress: {sorted(closing[row])}" for row in sorted(closing)]
    if not settings.preset:
        lines.append("If this is honeyDue, add `honeydue:preset: honeydue` first.")
    what = "nothing was changed: ports that are open today would be closed"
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
            if closed and "egress" not in written[pods[name].row]:
                closing.setdefault(pods[name].row, {*pods[name].egress}).update(closed)
    return closing
