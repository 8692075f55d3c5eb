"""`ops database switch --force-end`: ends a switch that can be neither resumed nor given up.

It starts nothing, and needs neither the database nor Redis. The operator then deploys.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from lightkube.resources.core_v1 import Pod

from honeydue import suggest
from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.config import changes
from honeydue.errors import OpsError
from honeydue.local.waiting import Report
from honeydue.release.history.history import History
from honeydue.release.history.revision import Revision
from honeydue.release.planning import switch_marker
from honeydue.release.planning.advice import Step
from honeydue.release.planning.dangers import Danger, DangerKind
from honeydue.release.planning.switch_marker import Progress, Switch
from honeydue.release.planning.targets import choose_rollback
from ops import frame
from ops.database import downtime
from ops.database.server import renaming_pods, wait_for_earlier_rename
from ops.frame import Outcome
from ops.pulumi.failures import StalePlanError
from ops.pulumi.stack import Stack
from ops.terminal import Clock, confirmed, say


def end_switch(
    stack: Stack,
    to: str,
    *,
    keep_redis: bool,
    dry_run: bool,
    yes: bool,
    allow_danger: bool,
    break_lock: bool,
) -> Outcome:
    """Stop the services, empty Redis and delete the marker. `to` overrides the switch's own."""
    if not dry_run:
        frame.require_no_running_command(stack, break_lock=break_lock)
    cluster, history = stack.connect(), stack.history()
    if not (switch := switch_marker.read(cluster)):
        raise OpsError("no database switch is unfinished", suggest.ops("status"))
    revision = history.revision(choose_rollback(history, to).revision if to else switch.revision)
    redis = "be kept" if keep_redis else "lose all sessions, caches, and queued and scheduled tasks"
    say("end the database switch without starting anything", "bold")
    say(f"  Redis will {redis}.")
    text = "the site will stay down, and nothing will keep newer code from running on restored data"
    frame.require_consent(
        [Danger(DangerKind.ENDED_SWITCH, text)],
        suggest.ops("database switch", force_end=True, to=to, keep_redis=keep_redis),
        allowed=allow_danger or dry_run,
        also=switch.ways_to_finish,
    )
    if dry_run or not confirmed("End the switch?", yes=yes):
        return frame.decline(stack, dry_run=dry_run)

    with frame.locked(stack, "database switch --force-end"):
        if switch_marker.read(cluster) != switch:
            raise StalePlanError
        report = Clock().say_once
        stack.changes.append("the services")
        for name in renaming_pods(cluster):  # It may be waiting for a lost server.
            cluster.delete(Pod, name)
        wait_for_earlier_rename(cluster, report)
        downtime.stop_services(cluster, report)
        if not keep_redis:
            _try_to_empty_redis(stack, cluster, report)
        switch_marker.delete(cluster)
    say("\nThe switch has ended. Do not run `ops repair` or `ops rollback`, even if `ops status`")
    say(f"suggests one: it may start {history.deployed} on whichever data is live.")
    for step in _next_steps(switch, history, revision):
        say(f"  {step}")
    return Outcome.DONE


def _try_to_empty_redis(stack: Stack, cluster: Cluster, report: Report) -> None:
    def warn(cause: str, command: str) -> None:
        say(f"warning: Redis was not emptied, and may refer to other data: {cause}", "yellow")
        say(f"  fix: before you deploy, run: {command}", "yellow")

    try:
        downtime.empty_own_redis(cluster, report)
    except OpsError as error:
        warn(error.what, suggest.kubectl("exec deployment/redis -- redis-cli FLUSHALL"))
    with suppress(OpsError):  # The deploy reports an invalid stack file.
        if name := downtime.managed_redis(stack.settings.checked()):
            warn(f"only you can empty the one of {name}", "redis-cli -u URL FLUSHDB")


def _next_steps(switch: Switch, history: History, revision: Revision) -> Iterator[Step]:
    yield Step("first set any new address or password of the database in the stack file")
    if switch.kept_as:
        yield Step(f"if the switch has renamed the old database, it is now {switch.kept_as}")
    deployed = history.kept[-1]
    new, old = history.releases_of([deployed, revision])
    paths = changes.difference(new.settings, old.settings)
    if names := [changes.short_name(path) for path in paths if not changes.is_commit(path)]:
        yield Step(f"check these, which have changed since {revision}: {', '.join(names)}")
    running = deployed.images | deployed.commits
    for name, code in (revision.images | revision.commits).items():
        if code not in (revision.commit, running.get(name)):
            yield Step(f"in the stack file, also return {name} to {code}")
    deploy = suggest.ops("deploy", revision.commit, allow_danger=True, no_rollback=True)
    yield Step(f"then deploy {revision}, or a later commit that suits the data", deploy)
    if revision.images == deployed.images and not history.unfinished:
        purpose = "only if that deploy has nothing to change, and so starts nothing"
        yield Step(purpose, suggest.ops("repair"))
    if switch.restored and switch.progress < Progress.DATA_REPLACED:
        purpose = f"if {switch.restored} still exists, it is not in use. To switch to it"
        yield Step(purpose, switch.keeping_the_settings.command)
    yield Step("finally, so that the latest backup has this data", suggest.ops("database backup"))
