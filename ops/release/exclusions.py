"""A rollback needs the cluster and the state, and nothing else.

So its `pulumi up` excludes what only a vendor can change, and Traefik. Pulumi deletes nothing that
an excluded resource depends on. The zone's `ssl` and the DNS records depend on the old Ingress and
its services, so they stay in the run, and the settings are chosen so that they do not change.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

from honeydue.config.mode import ROLLBACK
from ops.pulumi.changes import Change, value
from ops.pulumi.history import PastRelease
from ops.pulumi.stack import Stack, variables
from ops.vendors.inventory import CLOUDFLARE, require_vendors

_ALWAYS: Final = (
    "**hcloud:index/**",
    *(
        f"**:{kind}::**"
        for kind in ("OriginCaCertificate", "Ruleset", "ZeroTrustAccessApplication")
    ),
    *(f"**:ZoneSetting::edge-{name}-*" for name in ("always", "browser", "min", "tls")),
    "**honeydue:kubernetes:Traefik$**",
)
_CLUSTER, _SSL = "honeydue:cluster", "honeydue:dns.ssl"


def waiting_edits(stack: Stack, good: PastRelease | None) -> Change:
    """Undoes the edits that need a vendor, and on which the cluster's objects depend. `good`: the
    last update that Pulumi has completed, unless the nodes are as the settings say."""
    config = stack.config()
    change = {_CLUSTER: good.config.get(_CLUSTER)} if good else {}
    for setting in _entries(stack, ":ZoneSetting").values():
        if setting["inputs"]["settingId"] == "ssl" and value(config, _SSL):
            change[_SSL] = setting["inputs"]["value"]
    return {path: old for path, old in change.items() if old != value(config, path)}


@contextmanager
def without_vendors(draft: Stack) -> Iterator[list[str]]:
    """Tells the program. Yields the URNs to exclude, as patterns."""
    records = _wanted_records(draft).keys() ^ _entries(draft, ":DnsRecord").keys()
    with variables(**{ROLLBACK: "1"}):
        yield [*_ALWAYS, *map(_pattern, sorted(records))]


def missing_records(draft: Stack) -> dict[str, str]:
    """The name of the resource → its host, for hosts that come back with a rollback."""
    existing = _entries(draft, ":DnsRecord")
    return {name: host for name, host in _wanted_records(draft).items() if name not in existing}


def create_records(draft: Stack, names: list[str]) -> None:
    """After the rollback. Raises OpsError."""
    require_vendors(draft, [CLOUDFLARE])
    with variables(**{ROLLBACK: "1"}):
        draft.up(message="create DNS records", urns=[*map(_pattern, names)], quiet=True)


def _wanted_records(draft: Stack) -> dict[str, str]:
    """As honeydue/cloudflare/records.py names them, for the nodes that have a server."""
    if not (servers := _entries(draft, "server:Server")):
        return {}
    settings = draft.settings()
    nodes = servers.keys() & {node.name for node in settings.cluster.nodes}
    return {
        f"{host}-{node}-{kind}": host
        for host in settings.hosts
        for node in nodes
        for kind in ("a", "aaaa")
    }


def _entries(stack: Stack, type_: str) -> dict[str, Any]:
    """The state's resources whose type ends so, by their names."""
    entries = (entry for entry in stack.state()["resources"] if entry["type"].endswith(type_))
    return {entry["urn"].rpartition("::")[2]: entry for entry in entries}


def _pattern(record: str) -> str:
    return f"**:DnsRecord::{record}"
