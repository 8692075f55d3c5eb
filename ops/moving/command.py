"""`ops move`: moves traffic, workers and Redis data to the new cluster, or back.

    compare → copy sessions → switch DNS → stop workers → copy tasks → start workers

Progress is recorded before each step, so rerunning an interrupted command resumes it.
A move back may happen during an outage, so only Cloudflare can keep it from switching DNS.
"""

from __future__ import annotations

import json
import re
import secrets
import shlex
import time
from collections.abc import Sequence
from concurrent.futures import wait
from contextlib import suppress
from datetime import UTC, datetime
from functools import cached_property
from typing import Annotated, Final

import typer

from honeydue import suggest
from honeydue.clients.cloudflare import Cloudflare, Record
from honeydue.clients.kubernetes.log_lines import sanitize
from honeydue.config.models.services import has_redis
from honeydue.config.models.settings import Move, Settings
from honeydue.config.timeouts import EDGE_SECONDS
from honeydue.diagnostics import urls
from honeydue.errors import OpsError
from honeydue.local import threads
from honeydue.moving.records import Side, has_old_records, renames, serving_cluster
from honeydue.release.run.inputs import RunRequest
from honeydue.release.verification import smoke_test
from ops.cluster.lock import acquire_lock_if_possible, break_locks
from ops.moving import behaviour, progress, risks, routes
from ops.moving.behaviour import Reply
from ops.moving.coverage import CoverageReport, as_text
from ops.moving.progress import MOVE
from ops.moving.redis import Key, RedisCopy
from ops.moving.sides import ClusterSide, NewSide, OldSide
from ops.options import BreakLock, StackOption, Yes
from ops.pulumi.stack import Stack
from ops.release.apply import Outcome
from ops.runner import Commands, require_firewall_access
from ops.terminal import confirmed, paint, phase, say, url_table, waiting
from ops.vendors import firewall

QUIET_MINUTES: Final = range(1, 55)  # Reminders are sent on the hour.
PATIENCE_SECONDS: Final = 15
"""How long a move back waits for the clusters, and then for Redis, before it switches DNS."""

app = Commands(needs_cluster=False)


@app.add
def move(
    stack: StackOption,
    kubeconfig: Annotated[
        str,
        typer.Argument(
            help="The path of the old cluster's kubeconfig.",
            show_default="the one given to `init --from`",
        ),
    ] = "",
    *,
    back: Annotated[bool, typer.Option("--back", help="Move back to the old cluster.")] = False,
    accept: Annotated[
        list[str] | None,
        typer.Option(
            metavar="ID,…",
            help="Accept the differences and failed requests with these IDs from an earlier run.",
        ),
    ] = None,
    old_is_lost: Annotated[
        bool,
        typer.Option(
            "--old-is-lost",
            help="Move even if the old cluster is unreachable, without its Redis data.",
        ),
    ] = False,
    yes: Yes = False,
    break_lock: BreakLock = False,
) -> Outcome:
    """Move traffic, workers and Redis data from the old cluster to this stack.

    Stops first if the new cluster fails a `smokeTest` path, or responds differently.
    """
    if not back:
        stack.outputs()  # An outdated stack needs an upgrade, not advice on its settings.
    settings = stack.settings.checked()
    if not settings.move:
        raise OpsError(f"there is no old cluster: {MOVE} is not set", "read docs/moving-in.md")
    mover = Mover(stack, settings, settings.move, kubeconfig, back=back, old_is_lost=old_is_lost)
    try:
        if back:
            return _move_back(stack, mover, yes=yes, break_lock=break_lock)
        require_firewall_access(stack)
        mover.observe()
        mover.check()
        mover.verify(re.findall(r"\w+", " ".join(accept or ())))
        mover.describe_the_copy()
        if not confirmed("Move traffic and workers to the new cluster?", yes=yes):
            return Outcome.UNCHANGED
        break_locks(stack, force=break_lock)
        with acquire_lock_if_possible(stack, "move"):
            mover.avoid_top_of_hour()
            mover.switch_traffic()
            mover.wait_for_dns()
            mover.hand_over()
            mover.update_state()
        return mover.report()
    except OpsError as error:
        raise mover.with_whereabouts(error) from error


def _move_back(stack: Stack, mover: Mover, *, yes: bool, break_lock: bool) -> Outcome:
    mover.observe()
    mover.warn()
    if not confirmed("Move traffic and workers to the old cluster?", yes=yes):
        return Outcome.UNCHANGED
    mover.switch_traffic_back()
    mover.require_old_workers()
    break_locks(stack, force=break_lock)
    with acquire_lock_if_possible(stack, "move"):
        mover.avoid_top_of_hour()
        mover.wait_for_dns()
        mover.hand_over()
        mover.update_state()
    return mover.report()


class Mover:
    """One run of `ops move`. Each step is safe to repeat after an interruption."""

    def __init__(
        self,
        stack: Stack,
        settings: Settings,
        move: Move,
        kubeconfig: str,
        *,
        back: bool,
        old_is_lost: bool,
    ) -> None:
        self._stack, self._settings, self._move = stack, settings, move
        self._kubeconfig, self._back = kubeconfig, back
        self._old_is_lost = old_is_lost and not back
        self._to: Side = "old" if back else "new"
        self._cloudflare = Cloudflare(
            settings.cloudflare_token.get_secret_value(), settings.dns.zone_id
        )
        self._accepted = list(move.accepted)
        self._worker: str = move.worker
        """The cluster that runs the workers, as last recorded."""

    # Observations

    def observe(self) -> None:
        """Read DNS, and start reading both clusters. `_old` and `_new` wait for the results."""
        common = (self._stack, self._move, self._settings.services)
        self._reading_old = threads.start(lambda: OldSide(*common, self._kubeconfig))
        self._reading_new = threads.start(lambda: NewSide(*common))
        self._records = self._cloudflare.records()
        self._renames = renames(
            self._records, self._settings.dns.zone, self._settings.hosts, self._to
        )

    @property
    def _old(self) -> OldSide:
        return self._reading_old.result()

    @property
    def _new(self) -> NewSide:
        return self._reading_new.result()

    @property
    def source(self) -> ClusterSide:
        return self._new if self._back else self._old

    @property
    def target(self) -> ClusterSide:
        return self._old if self._back else self._new

    @property
    def _has_read_both(self) -> bool:
        return self._reading_old.done() and self._reading_new.done()

    @property
    def _worker_before(self) -> str:
        return str(self._new.progress.get("worker", self._move.worker))

    @property
    def _is_repeated(self) -> bool:
        users = serving_cluster(self._settings.hosts[0], self._records, self._settings.dns.zone)
        return users == self._worker_before == self._to

    @cached_property
    def _replies(self) -> dict[str, Reply]:
        """The old cluster's responses, saved because DNS no longer points to it after the move."""
        saved = json.loads(self._new.progress.get("replies", "{}"))
        return {url: Reply(*reply) for url, reply in saved.items()}

    @cached_property
    def _redis(self) -> RedisCopy | None:
        source, target = self.source.redis, self.target.redis
        return RedisCopy(source, target) if source and target else None

    def _hosts_on(self, side: Side, records: Sequence[Record]) -> list[str]:
        zone = self._settings.dns.zone
        return [
            host for host in self._settings.hosts if serving_cluster(host, records, zone) == side
        ]

    def _is_target_idle(self, records: Sequence[Record]) -> bool:
        """Return whether the target has neither users nor workers, so its Redis keys are stale."""
        has_users = self._hosts_on(self._to, records) or self.target.shares_redis
        return not has_users and self._worker_before == self.source.name

    # Errors

    def _rerun(self, **flags: str | bool) -> str:
        """Return this run's command line, with more flags."""
        return self._command(back=self._back, old_is_lost=self._old_is_lost, **flags)

    def _command(self, **flags: str | bool) -> str:
        file = shlex.quote(self._kubeconfig) if self._kubeconfig else ""
        return suggest.ops("move", file, **flags)

    def with_whereabouts(self, error: OpsError) -> OpsError:
        """Add where the users and the workers are to an error, and offer to move back."""
        host, zone = self._settings.hosts[0], self._settings.dns.zone
        try:
            records = self._stack.settings.cloudflare(optional=True).records()
        except OpsError:
            users = (progress.of(self._stack) or self._move).users
            where = f"DNS could not be read. The stack file has the users on the {users} cluster."
            can_move_back = True
        else:
            users = serving_cluster(host, records, zone) or self._move.users
            where = f"The users are on the {users} cluster."
            can_move_back = has_old_records(host, records, zone)
        if self._worker == "none":
            where += " The workers are stopped until a move finishes."
        else:
            where += f" The workers are on the {self._worker} cluster."
        fix = error.fix or self._rerun()
        if users == "new" and can_move_back and not (self._back or self._old_is_lost):
            fix += f"\n       To move back to the old cluster: {self._command(back=True)}"
        if self._back and users == "old":
            fix += f"\n       To return to the new cluster: {self._command()}"
            fix += " (with --old-is-lost if the old one is down)"
        return OpsError(f"{error.what}\n  {where}", fix)

    def _no_access(self) -> OpsError:
        lines = [f"cannot access the old cluster with {self._old.kubeconfig}", *self._old.problems]
        fix = (
            "copy /etc/rancher/k3s/k3s.yaml from one of its managers to FILE, then: "
            f"{suggest.ops('move FILE', back=self._back)}"
        )
        if not self._old.identity:
            fix = f"once its API server responds: {self._rerun()}\n       Or {fix}"
        if not self._old.identity and not self._back:
            fix += (
                f"\n       If its servers are down or deleted: {suggest.ops('move --old-is-lost')}"
            )
        return OpsError("\n    ".join(lines), fix)

    # Before the confirmation

    def _require_two_clusters(self) -> None:
        if self._old.identity and self._old.identity == self._new.identity:
            raise self._no_access()

    def check(self) -> None:
        """Raise OpsError unless both clusters are ready for a move to the new one."""
        old, new = self._old, self._new
        self._worker = self._worker_before
        self._require_two_clusters()
        if not old.identity and not self._old_is_lost:
            raise self._no_access()
        names = [
            service.name
            for service in self._settings.services.values()
            if service.port and service.replicas and service.name not in new.workers
        ]
        problems = [*new.unready(names), *new.problems]
        if problems or (old.problems and not self._old_is_lost):
            raise OpsError(
                "\n    ".join(["nothing was moved", *problems, *old.problems]),
                f"fix these problems, apply any edits with `{suggest.pulumi('up')}`, and rerun",
            )
        for problem in old.problems:
            say(problem, "yellow")
        if not old.identity:
            say("Cannot stop the old workers, so tasks may run twice.", "yellow")

    def warn(self) -> None:
        """Print the risks of a move back, as far as they can be checked within seconds."""
        checks = {
            "the old site": lambda: list(risks.unreachable_hosts(self._renames)),
            "for migrations and changed secrets": lambda: list(
                risks.missed_changes(self._stack.history())
            ),
            "the old cluster": self._old_warnings,
            "the new cluster": lambda: self._new.problems,
        }
        running = {subject: threads.start(check) for subject, check in checks.items()}
        with waiting("Checking both clusters"):
            wait(running.values(), PATIENCE_SECONDS)
        for subject, check in running.items():
            try:
                warnings = check.result(timeout=0)
            except (OpsError, TimeoutError):
                warnings = [f"Could not check {subject}."]
            for warning in warnings:
                say(sanitize(warning), "yellow")
        if not (self._reading_new.done() and self._new.identity):
            say("If the new workers cannot be stopped, tasks may run twice.", "yellow")
        if self._has_read_both:
            self._worker = self._worker_before
            self._require_two_clusters()
        self.describe_the_copy()

    def _old_warnings(self) -> list[str]:
        old = self._old
        if old.problems or not old.application:
            return [*old.problems, "The workers will not move until the old ones can start."]
        return list(old.unready(self._old_services()))

    def _old_services(self) -> list[str]:
        """Return the old cluster's Services for our hosts."""
        old = self._old.application
        if not old:
            return []
        rules = [rule for host in self._settings.hosts for rule in old.rules_for(host)]
        return sorted({rule.service for rule in rules if rule.namespace == old.namespace})

    def describe_the_copy(self) -> None:
        """Print what will happen to the keys in the target's Redis."""
        if not has_redis(self._settings.services):
            return
        redis, limit = f"The {self._to} Redis", "Stale values and ended sessions may return."
        if not (self._has_read_both and self._redis):
            say(f"Redis cannot be copied now, so users may be logged out. {limit}", "yellow")
        elif self._is_target_idle(self._records):
            say(
                f"{redis} will get the {self.source.name} one's keys in place of its own. "
                "It will keep whatever may be a task:\n"
                "its lists, sorted sets and streams, and if it has any, its hashes and sets."
            )
        elif not self._is_repeated:
            say(f"{redis} is in use, so it will get only the missing keys. {limit}", "yellow")

    def verify(self, ids: Sequence[str]) -> None:
        """Compare both clusters' responses, and send the required requests to the new cluster.

        Raises OpsError for any difference or failure that the operator has not accepted, either
        earlier or now by listing its ID in `ids`.
        """
        settings, replies = self._settings, self._old_replies()
        hosts = self._hosts_on("old", self._records)
        if not replies and not hosts:
            return
        token = secrets.token_hex(16)
        with (
            phase("testing the new cluster"),
            behaviour.parked_fetcher(self._new.cluster, settings, token) as fetch,
        ):
            found = behaviour.compare(replies, fetch, self._accepted, seconds=3)
            failed = behaviour.failed_requests(settings, hosts, token)
        found += [failure for failure in failed if str(failure) not in self._accepted]
        if accepted := [str(difference) for difference in found if difference.id in ids]:
            self._accepted += accepted
            self._stack.settings.set(f"{MOVE}.accepted", self._accepted)
        if found := [difference for difference in found if difference.id not in ids]:
            lines = [
                "nothing was moved: the new cluster failed its test",
                *behaviour.as_lines(found),
            ]
            fixes = [
                f"correct {self._stack.settings.file.name}, then: "
                f"{suggest.pulumi('up')} && {self._rerun()}"
            ]
            if failed:
                fixes.append(
                    "If the database has an allow list, add these addresses: "
                    f"{suggest.pulumi('stack output nodes')}"
                )
            accept = ",".join(difference.id for difference in found)
            fixes.append(f"To switch the users despite these results: {self._rerun(accept=accept)}")
            raise OpsError("\n    ".join(lines), "\n       ".join(fixes))
        self._replies.update(replies)
        say("")
        for failure in failed:
            say(f"Accepted: {failure.url} {failure.what}", "yellow")
        if not any(service.smoke_test for service in settings.services.values()):
            say("No service has a smokeTest path, so the database was not tested.", "yellow")
        elif hosts and not failed:
            say("The new cluster has passed the smokeTest paths.")
        if replies:
            exceptions = ", apart from accepted differences" if self._accepted else ""
            say(f"Both clusters respond identically{exceptions} (paths compared: {len(replies)}).")
        if unserved := sorted(
            {url.partition("/")[0] for url, reply in replies.items() if reply.status != 404}
            - set(settings.hosts)
        ):
            say(f"The new cluster does not serve {', '.join(unserved)}.")

    def _old_replies(self) -> dict[str, Reply]:
        """Print what was not imported, and return the responses to compare with, if any."""
        old, settings = self._old.application, self._settings
        if not old or not self._old.identity:
            return {}
        if left_out := as_text(CoverageReport(old, settings).lines()):
            say(f"{left_out}\n")
        hosts = routes.hosts_of(old.cluster, old.host, self._records, settings.dns.zone)
        if not self._renames and not set(hosts) - set(settings.hosts):
            return {}
        with phase("recording the old cluster's responses"):
            return behaviour.of_the_old_cluster(hosts, old.rules, settings)

    # The steps

    def avoid_top_of_hour(self) -> None:
        """Delay the switch between clusters if it would be in progress at the top of the hour.

        The switch briefly stops the background workers, so they could miss the tasks that they run
        on the hour.
        """
        minute, minutes = datetime.now(UTC).minute, self._propagation_seconds() // 60
        is_quiet = all(
            m % 60 in QUIET_MINUTES for m in range(minute, minute + min(minutes, 30) + 1)
        )
        if not is_quiet and self._worker != "none" and self.source.workers and self.source.identity:
            with phase("waiting for the workers to start any tasks scheduled on the hour"):
                time.sleep(60 * ((61 - minute) % 60))

    def _propagation_seconds(self) -> int:
        """Return the DNS propagation time in seconds.

        Clients cache an unproxied record for its TTL, or five minutes for "auto".
        """
        hosts = self._settings.hosts
        direct = [
            r for r in self._records if re.sub(r"^old[-.]", "", r.name) in hosts and not r.proxied
        ]
        return max([EDGE_SECONDS, *(max(int(record.ttl), 300) for record in direct)])

    def switch_traffic(self) -> None:
        if self._is_repeated and not self._renames:
            return
        if self._redis and not self._is_repeated:
            with phase("copying sessions and caches"):
                self._redis.mark_as_stale(self._stale_keys())
                self._copy_sessions()
        self._write(self._worker)
        self._switch_dns()
        self._copy_sessions()

    def switch_traffic_back(self) -> None:
        """Switch DNS, even if the sessions cannot be copied or the progress cannot be recorded."""
        copying = None
        if self._has_read_both and self._redis and self._renames:
            try:
                with phase("copying sessions and caches"):
                    stale = threads.start(self._stale_keys).result(PATIENCE_SECONDS)
                    self._redis.mark_as_stale(stale)
                    copying = threads.start(self._copy_sessions)
                    copying.result(PATIENCE_SECONDS)
            except (OpsError, TimeoutError):
                say("Redis is failing or slow, so sessions may be missing or stale.", "yellow")
        with suppress(OpsError, OSError):
            progress.write(self._stack, None, "old", self._worker, "")
        if self._renames:
            self._switch_dns()
        with waiting("Waiting for both clusters"):
            self._require_two_clusters()
            self._write(self._worker_before)
            if copying:
                wait([copying])
            self._copy_sessions()

    def _stale_keys(self) -> dict[Key, str]:
        """Return the target's keys to replace. DNS may have changed since the confirmation."""
        if not self.target.redis or not self._is_target_idle(self._records):
            return {}
        keys = self.target.redis.replaceable_keys()
        return keys if self._is_target_idle(self._cloudflare.records()) else {}

    def _copy_sessions(self) -> None:
        if self._redis and not self._is_repeated:
            self._redis.copy_keys(with_queues=False)

    def _switch_dns(self) -> None:
        self._stack.changes.append("users")
        with phase(f"switching traffic to the {self._to} cluster"):
            dns, hosts = self._settings.dns, self._settings.hosts
            self._cloudflare.rename(renames(self._cloudflare.records(), dns.zone, hosts, self._to))

    def require_old_workers(self) -> None:
        """Raise OpsError unless the old workers can take over from the new ones."""
        if not self._old.identity:
            raise self._no_access()
        if self._old.problems:
            raise OpsError(
                "\n    ".join(["the old workers cannot start", *self._old.problems]),
                f"repair the old cluster, or remove a deleted worker from {MOVE}.workers. "
                f"Then: {self._rerun()}",
            )
        # The workers probably share the cause, such as a changed password.
        if down := [name for name in self._old_services() if self._old.is_down(name)]:
            raise OpsError(
                f"the old cluster has no ready pod of {', '.join(down)}, so no worker was moved",
                f"repair each of these there, or scale it to 0. Then: {self._rerun()}",
            )
        if not self._new.identity and (address := firewall.blocked_address(self._stack)):
            raise OpsError(
                f"the firewall does not allow this machine ({address}) to stop the new workers",
                f"{suggest.ops('allow-ip')} && {self._rerun()}",
            )

    def wait_for_dns(self) -> None:
        if self._is_repeated and not self._renames:
            return
        seconds = self._propagation_seconds()
        with phase(f"waiting {seconds} s for DNS to propagate"):
            time.sleep(seconds)

    def hand_over(self) -> None:
        """Stop all background workers, move the queued tasks, and start the target's workers.

        Tasks briefly exist in the Redis queues of both clusters. No worker runs during that time,
        so no task runs twice.
        """
        source, target = self.source, self.target
        self._write("none")
        self._stack.changes.append("workers")
        with phase("stopping the workers"):
            for side in (source, target):
                if side.identity:
                    side.set_workers(running=False)
            target.skip_runs(source.last_runs() if source.identity else {})
        if self._redis:
            with phase("copying tasks and changed Redis keys"):
                self._redis.move_tasks()
                if not self._is_repeated:  # A second copy would restore sessions that have ended.
                    self._redis.copy_keys(with_queues=True)
        # Record this first, so that `pulumi up` can fix a worker that fails to start.
        if target is self._new:
            self._write("new")
        with phase(f"starting the {target.name} workers"):
            target.set_workers(running=True)
        self._write(target.name)

    def _write(self, worker: str) -> None:
        cluster = self._new.cluster if self._new.identity else None
        progress.write(self._stack, cluster, self.target.name, worker, json.dumps(self._replies))
        self._worker = worker

    def update_state(self) -> None:
        """Run `pulumi up`, so that Pulumi's state has the moved DNS records and workers.

        Skip the update if its preview shows any unrelated change.
        """
        if self._new.problems:
            return
        workers = tuple(f"::workloads-{service}" for service in self._new.workers)
        with phase("updating the Pulumi state"):
            steps = [
                step
                for step in self._stack.engine.preview(RunRequest(), quiet=True)
                if step.op.value != "same"
            ]
            if all(
                step.op.value == "update"
                and (
                    step.type.endswith("DnsRecord")
                    or step.urn.endswith("Stash::infrastructure")
                    or step.urn.endswith("Deployment::heartbeat")  # It monitors the moved hosts.
                    or step.urn.removesuffix("-service").endswith(workers)
                )
                for step in steps
            ):
                self._stack.engine.up(RunRequest(), message="move", quiet=True)
                return
        say(
            "Your settings have other changes too. To review and apply them: "
            f"{suggest.pulumi('up')}"
        )

    # Afterwards

    def report(self) -> Outcome:
        differences = []
        if self.target is self._new and not self._is_repeated:
            with phase("checking every host again"):
                replies = self._replies
                if self._old_is_lost:  # The hosts that were not moved are lost with it.
                    hosts = self._settings.hosts
                    replies = {url: replies[url] for url in replies if url.split("/")[0] in hosts}
                differences = behaviour.compare(
                    replies,
                    behaviour.public_reply,
                    self._accepted,
                    seconds=urls.TIMEOUT_SECONDS,
                )
        services = self._stack.services_of(self._stack.history())
        results = smoke_test.check_urls(
            services, self._settings.login_header, timeout=urls.TIMEOUT_SECONDS
        )
        say(f"\n{url_table(results)}\n")
        left_out = self._redis.left_out if self._redis else {}
        keys = sanitize(", ".join(list(left_out)[:5]))
        if len(left_out) > 5:
            keys += " …"
        if left_out:
            say(
                paint(
                    f"Redis keys not copied (already present, or of an unsupported type): {keys}",
                    "yellow",
                )
            )
        say(
            f"Traffic and workers are now on the {self.target.name} cluster. Commit and push "
            f"{self._stack.settings.file.name}."
        )
        if differences:
            what = "\n    ".join(
                ["responses have changed since the move", *behaviour.as_lines(differences)]
            )
            raise OpsError(what, f"to find the cause: {suggest.ops('status')}")
        if set(left_out.values()) & {"list", "stream"}:
            what = (
                f"these keys were not copied from the {self.source.name} Redis, so any tasks "
                f"queued in them will not run: {keys}"
            )
            raise OpsError(
                what,
                "compare the keys in both clusters with LRANGE or XRANGE: kubectl exec … -- "
                "redis-cli",
            )
        if (
            not self._redis
            and (self.source.redis or self.target.redis)
            and self.source.problems + self.target.problems
        ):
            what = f"the sessions, caches and queued tasks stayed in the {self.source.name} Redis"
            fix = f"to copy Asynq's tasks when both clusters are reachable: {self._rerun()}"
            if not self._old_is_lost:
                raise OpsError(what, fix)
            say(f"Note: {what}, so users may be logged out.\n  fix: {fix}", "yellow")
        if failing := [f"{result.url}: {result.error}" for result in results if result.error]:
            what = "\n    ".join(["users get errors", *failing])
            raise OpsError(what, f"to find the cause: {suggest.ops('status')}")
        return Outcome.DONE
