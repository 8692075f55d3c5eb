"""The checks that `ops status` runs during a move from an old cluster to this stack."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from urllib.parse import urlsplit

from honeydue.clients.cloudflare import Record, is_ours
from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.config.models.services import Services
from honeydue.diagnostics.diagnosis import Fact, Finding, Kind
from honeydue.diagnostics.urls import UrlResult
from honeydue.errors import OpsError
from honeydue.moving import move_state
from honeydue.moving.records import has_old_records, serving_cluster
from ops.moving import progress
from ops.moving.sides import ClusterSide, NewSide, OldSide
from ops.pulumi.stack import Stack


def check(stack: Stack, cluster: Cluster | None, services: Services) -> Iterator[Fact | Finding]:
    if not (move := progress.of(stack)):
        return
    written = move_state.progress(cluster) if cluster else {}
    users, worker = written.get("users", move.users), written.get("worker", move.worker)
    yield Fact("move", f"users: {users} cluster, worker: {worker}")
    try:
        move_state.check_progress(move, written)
    except OpsError as error:
        cause = (
            "this setting differs from what the last `ops move` recorded in the cluster, so "
            "deploys with your copy of the stack file will fail"
        )
        yield Finding(progress.MOVE, "not up to date", "", cause, error.fix, critical=False)
    if users != worker or move.users != move.worker:
        cause = (
            "`ops move` is still running or was interrupted. The application's background tasks "
            "will stay queued until the move finishes"
        )
        yield Finding(
            "`move`",
            "unfinished",
            "",
            cause,
            progress.unfinished(stack) or move_state.command(users),
        )
    elif cluster:
        old, new = (
            OldSide(stack, move, services),
            NewSide(stack, move, services),
        )
        if not old.identity:
            fix = "if its servers were deleted, finish the move: docs/moving-in.md"
            cause = "cannot check it for running workers or queued tasks"
            yield Finding(
                "the old cluster",
                "unreachable",
                old.problems[0],
                cause,
                fix,
                critical=users == "old",
                unknown=True,
            )
        if users == "old":
            yield from _workers(serving=old, idle=new)
        else:
            yield from _workers(serving=new, idle=old)


def old_record_ids(stack: Stack, records: Sequence[Record]) -> set[str]:
    """Return the IDs of the unmanaged DNS records, except those of hosts that have been moved."""
    if not (move := progress.of(stack)):
        return set()
    moved: set[str] = set()
    if move.users == "new":
        moved = {record.name for record in records if is_ours(record)}
    return {record.id for record in records if not is_ours(record) and record.name not in moved}


def with_clusters(stack: Stack, results: Sequence[UrlResult]) -> Sequence[UrlResult]:
    """Add the cluster that DNS points to, or else the one in the stack file, to each result."""
    if not (move := progress.of(stack)):
        return results
    records, zone = _records(stack), stack.settings.zone
    return [
        replace(result, cluster=serving_cluster(_host(result), records, zone) or move.users)
        for result in results
    ]


def with_advice(
    stack: Stack, results: Sequence[UrlResult], findings: list[Finding]
) -> list[Finding]:
    """Offer to move back if the new cluster fails its users. Never blame it for the old one."""
    failing = {
        result.url: result.cluster for result in results if result.error and result.connected
    }
    advised = []
    for finding in findings:
        if failing.get(finding.about) == "old":
            fix = f"repair the old cluster, which serves this URL, or: {move_state.command('new')}"
            advised.append(replace(finding, kind=Kind.OTHER, fix=fix))
        else:
            advised.append(finding)
    moved = [_host(result) for result in results if result.cluster == "new"]
    is_broken = any(finding.critical and finding.kind is Kind.RELEASE for finding in advised)
    if moved and (is_broken or "new" in failing.values()):
        records, zone = _records(stack), stack.settings.zone
        if not records or any(has_old_records(host, records, zone) for host in moved):
            cause = "the old cluster can serve them while you repair this one"
            fix = move_state.command("old")
            advised.append(Finding("the new cluster", "users are affected", "", cause, fix))
    return advised


def _host(result: UrlResult) -> str:
    return urlsplit(result.url).netloc


def _records(stack: Stack) -> Sequence[Record]:
    try:
        return stack.settings.cloudflare(optional=True).records()
    except OpsError:
        return ()


def _workers(serving: ClusterSide, idle: ClusterSide) -> Iterator[Finding]:
    fix = move_state.command(serving.name)
    if idle.identity:
        for service in sorted(idle.working()):
            cause = f"the {serving.name} cluster serves the traffic, so tasks may run twice"
            yield Finding(service, f"runs in the {idle.name} cluster", "", cause, fix)
    wanted = {
        worker.name for worker in serving.workers.values() if worker.replicas and not worker.suspend
    }
    if serving.identity:
        for service in sorted(wanted - serving.working()):
            yield Finding(
                service,
                f"does not run in the {serving.name} cluster",
                "",
                "that cluster serves the traffic, but its tasks are not being processed",
                fix,
            )
    if idle.redis and (tasks := idle.redis.waiting_tasks()):
        cause = (
            f"the {idle.name} cluster serves no traffic, but still has queued tasks ({tasks}). "
            "If the number grows, something there still enqueues tasks"
        )
        yield Finding(f"the {idle.name} queue", "has tasks", "", cause, fix)
