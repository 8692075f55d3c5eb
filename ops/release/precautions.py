"""What a rollback writes into the settings, so that neither it nor the next `pulumi up` does harm.

It deletes no DNS record, and it runs no `preDeploy`: an old image does not know the newer schema.
A deploy removes these notes when they are about nothing any more.
"""

from __future__ import annotations

from honeydue.clients.cluster import Cluster
from honeydue.clients.kubernetes import is_true
from honeydue.config import services
from ops.pulumi.changes import RETAINED_HOSTS, SKIP_PRE_DEPLOY, Change, table_of
from ops.pulumi.settings import PartialSettings
from ops.pulumi.stack import Stack


def for_rollback(draft: Stack, cluster: Cluster) -> Change:
    """`draft`: with the settings that come back."""
    zone = PartialSettings(draft).zone
    with_records = [host for host in _hosts_with_records(draft) if host.endswith(zone)]
    done = draft.outputs().get("preDeploy") or {}
    skipped = [
        fingerprint
        for fingerprint in _fingerprints(draft)
        if fingerprint not in done
        or not is_true(cluster.find("Job", done[fingerprint]), "Complete")
    ]
    return _notes(draft, with_records, skipped)


def for_deploy(draft: Stack) -> Change:
    """Keeps those notes of a rollback that still apply."""
    config = draft.config()
    skipped = draft.config(secrets=True)[SKIP_PRE_DEPLOY] if config.get(SKIP_PRE_DEPLOY) else ""
    still = (
        [fingerprint for fingerprint in _fingerprints(draft) if fingerprint in skipped]
        if skipped
        else []
    )
    return _notes(draft, PartialSettings(draft).retained_hosts, still)


def _notes(draft: Stack, hosts: list[str], skipped: list[str]) -> Change:
    served = services.hosts(table_of(draft.config(), draft.name).values())
    retained = [host for host in hosts if host not in served]
    return {RETAINED_HOSTS: retained or None, SKIP_PRE_DEPLOY: " ".join(skipped) or None}


def _fingerprints(draft: Stack) -> list[str]:
    if not services.pre_deploy_jobs(table_of(draft.config())):
        return []
    settings = draft.settings()
    return [
        settings.pre_deploy_fingerprint(service)
        for service in services.pre_deploy_jobs(settings.services)
    ]


def _hosts_with_records(stack: Stack) -> list[str]:
    """By the names of the resources, `<host>-<node>-a`: during a move the records have others."""
    hosts = set()
    for entry in stack.state()["resources"]:
        if entry["type"].endswith(":DnsRecord"):
            node = entry["inputs"]["comment"].partition(",")[0]
            hosts.add(entry["urn"].rpartition("::")[2].rpartition(f"-{node}-")[0])
    return sorted(hosts)
