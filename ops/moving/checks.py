"""What `status` asks while both clusters exist."""

from __future__ import annotations

from collections.abc import Iterator

from honeydue.clients.cluster import Cluster
from honeydue.clients.diagnosis import Fact, Finding
from honeydue.config.services import Services
from honeydue.errors import OpsError
from honeydue.moving import standby
from ops.moving import progress
from ops.moving.sides import ClusterSide, NewSide, OldSide
from ops.pulumi.stack import Stack


def check(stack: Stack, cluster: Cluster | None, table: Services) -> Iterator[Fact | Finding]:
    if not (move := progress.of(stack)):
        return
    written = standby.progress(cluster) if cluster else {}
    users, worker = written.get("users", move.users), written.get("worker", move.worker)
    yield Fact("move", f"users: {users} cluster, worker: {worker}")
    try:
        standby.check_progress(move, written)
    except OpsError as error:
        cause = "it is not what the last `ops move` has written, so no deploy works from here"
        yield Finding(progress.MOVE, "not up to date", "", cause, error.fix, critical=False)
    if users != worker or move.users != move.worker:
        cause = "it still runs, or it was killed. Mails and push messages wait until it ends"
        yield Finding(
            "`move`",
            "unfinished",
            "",
            cause,
            progress.unfinished(stack) or standby.command(users),
        )
    elif cluster:
        old, new = (
            OldSide(stack, move, table),
            NewSide(stack, move, table),
        )
        if not old.identity:
            fix = "if its servers are deleted, end the move: docs/moving-in.md"
            cause = "nobody knows whether a worker runs there, or tasks wait"
            yield Finding(
                "the old cluster",
                "no answer",
                old.problems[0],
                cause,
                fix,
                critical=users == "old",
                unknown=True,
            )
        yield from _workers(*((old, new) if users == "old" else (new, old)))


def _workers(serving: ClusterSide, idle: ClusterSide) -> Iterator[Finding]:
    fix = standby.command(serving.name)
    for row in sorted(idle.working()) if idle.identity else ():
        cause = f"users are at the {serving.name} one, so its work may be done twice"
        yield Finding(row, f"runs in the {idle.name} cluster", "", cause, fix)
    wanted = {row.name for row in serving.workers.values() if row.replicas}
    for row in sorted(wanted - serving.working()) if serving.identity else ():
        yield Finding(
            row,
            f"does not run in the {serving.name} cluster",
            "",
            "users are there, and its work is not done",
            fix,
        )
    if idle.redis and (tasks := idle.redis.waiting_tasks()):
        cause = f"{tasks} wait where no worker runs. If more come, something there still makes them"
        yield Finding(f"the {idle.name} queue", "has tasks", "", cause, fix)
