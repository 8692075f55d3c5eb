"""`ops move`: moves traffic, workers and Redis data to the new cluster, or back.

    compare → copy sessions → switch DNS → stop workers → copy tasks → start workers

Progress is recorded before each step, so rerunning an interrupted command resumes it.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Annotated, Final

import typer

from honeydue import suggest
from honeydue.clients.cloudflare import Cloudflare
from honeydue.clients.kubernetes.log_lines import sanitize
from honeydue.config.models.settings import Move, Settings
from honeydue.config.timeouts import EDGE_SECONDS
from honeydue.diagnostics import urls
from honeydue.errors import OpsError
from honeydue.moving import standby
from honeydue.moving.records import renames, serving_cluster, side_of
from honeydue.release.run.inputs import Request
from honeydue.release.verification import smoke_test
from ops.cluster.lock import acquire_lock_if_possible, break_locks
from ops.moving import behaviour, progress, routes
from ops.moving.behaviour import Reply
from ops.moving.coverage import CoverageReport, as_text
from ops.moving.progress import MOVE
from ops.moving.redis import RedisCopy
from ops.moving.sides import ClusterSide, NewSide, OldSide
from ops.options import BreakLock, StackOption, Yes
from ops.pulumi.stack import Stack
from ops.release.apply import Outcome
from ops.runner import Commands
from ops.terminal import confirmed, paint, phase, url_table

QUIET_MINUTES: Final = range(1, 55)  # Reminders are sent on the hour.

app = Commands()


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
            help="Accept the response differences with these IDs, as listed by an earlier run.",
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

    First compares the HTTP responses of both clusters, and stops if they differ.
    """
    settings = stack.settings.checked()
    if not settings.move:
        raise OpsError(f"there is no old cluster: {MOVE} is not set", "read docs/moving-in.md")
    mover = Mover(stack, settings, settings.move, kubeconfig, back=back)
    mover.check(without_the_old_one=old_is_lost and not back)
    if not back:
        mover.compare(re.findall(r"\w+", " ".join(accept or ())))
    if not confirmed(f"Move traffic and workers to the {mover.target.name} cluster?", yes=yes):
        return Outcome.UNCHANGED
    break_locks(stack, force=break_lock)
    with acquire_lock_if_possible(stack, "move"):
        mover.avoid_top_of_hour()
        mover.switch_traffic()
        mover.hand_over()
        mover.update_state()
    return mover.report()


class Mover:
    """One run of `ops move`. Each step is safe to repeat after an interruption."""

    def __init__(
        self, stack: Stack, settings: Settings, move: Move, kubeconfig: str, *, back: bool
    ) -> None:
        self._stack, self._settings, self._move = stack, settings, move
        self._cloudflare = Cloudflare(
            settings.cloudflare_token.get_secret_value(), settings.dns.zone_id
        )
        self._old = old = OldSide(stack, move, settings.services, kubeconfig)
        self._new = new = NewSide(stack, move, settings.services)
        self.source: ClusterSide = new if back else old
        self.target: ClusterSide = old if back else new
        self._records, self._accepted = self._cloudflare.records(), list(move.accepted)
        self._renames = renames(self._records, settings.dns.zone, settings.hosts, self.target.name)
        written = standby.progress(new.cluster.client) if new.identity else {}
        self._worker = written.get("worker", move.worker)
        self._replies = {
            url: Reply(*reply) for url, reply in json.loads(written.get("replies", "{}")).items()
        }
        """The old cluster's responses, saved because DNS no longer points to it after the move."""
        users = serving_cluster(settings.hosts[0], self._records, settings.dns.zone)
        self._is_repeated = users == self._worker == self.target.name
        source, target = self.source.redis, self.target.redis
        self._redis = RedisCopy(source, target) if source and target else None

    # Preflight checks

    def check(self, *, without_the_old_one: bool) -> None:
        """Check that the old and the new cluster are ready for traffic to be moved.

        Problems block a move to the new cluster. When moving back, most only print a warning.
        """
        services, old = self._settings.services, self._old.application
        if (
            not self._old.identity and not without_the_old_one
        ) or self._old.identity == self._new.identity:
            lines = [
                f"cannot access the old cluster with {self._old.kubeconfig}",
                *self._old.problems,
            ]
            fix = (
                "copy /etc/rancher/k3s/k3s.yaml from one of its managers to FILE, then: "
                f"{suggest.ops('move FILE')}"
            )
            if self.target is self._new and not self._old.identity:
                fix += (
                    "\n       If its servers are down or deleted: "
                    f"{suggest.ops('move --old-is-lost')}"
                )
            raise OpsError("\n    ".join(lines), fix)
        if self.target is self._new:
            names = [
                service.name
                for service in services.values()
                if service.port and service.replicas and service.name not in self._new.workers
            ]
        else:
            assert old  # The old cluster has responded.
            names = [
                rule.service
                for host in self._settings.hosts
                for rule in old.rules_for(host)
                if rule.namespace == old.namespace
            ]
        problems = [*self.target.unready(names), *self.source.problems, *self.target.problems]
        blocking = set(problems)
        if without_the_old_one:
            blocking -= set(self._old.problems)
        if self.target is self._new and blocking:
            what = "\n    ".join(["nothing was moved", *problems])
            raise OpsError(
                what,
                "fix these problems, then rerun the command; `pulumi up` applies your settings",
            )
        for problem in [*problems, *self._unreachable()]:
            print(paint(problem, "yellow"))
        if not self.source.identity:
            print(
                paint(
                    f"Cannot stop the {self.source.name} workers, so tasks may run twice.", "yellow"
                )
            )

    def _unreachable(self) -> list[str]:
        """Check that the old cluster is reachable before traffic is switched back to it.

        Return an error message for each unreachable host. The requests use temporary DNS names such
        as `old-api.example.com`. The old cluster has no Ingress for those names, so a 404 response
        counts as reachable.
        """
        hosts = {
            r.name
            for r, _ in self._renames
            if side_of(r) == self.target.name == "old" and r.proxied
        }
        results = urls.check([urls.UrlCheck(host, f"https://{host}") for host in hosts])
        return [
            f"{result.url}: {result.blocked or result.error}"
            for result in results
            if result.blocked or not 0 < result.status < 500
        ]

    def compare(self, ids: Sequence[str]) -> None:
        """Compare the HTTP responses of the old and the new cluster.

        Raises OpsError for any difference that the operator has not accepted, either earlier or now
        by listing its ID in `ids`.
        """
        old, settings = self._old.application, self._settings
        if not old or not self._old.identity:
            return
        if left_out := as_text(CoverageReport(old, settings).lines()):
            print(f"{left_out}\n")
        hosts = routes.hosts_of(old.cluster, old.host, self._records, settings.dns.zone)
        if not self._renames and not set(hosts) - set(settings.hosts):
            return
        with phase("comparing the responses of both clusters"):
            replies = behaviour.of_the_old_cluster(hosts, old.rules, settings)
            with behaviour.standby_fetcher(self._new.cluster, settings) as fetch:
                differences = behaviour.compare(replies, fetch, self._accepted, seconds=3)
        if accepted := [str(difference) for difference in differences if difference.id in ids]:
            self._accepted += accepted
            self._stack.settings.set(f"{MOVE}.accepted", self._accepted)
        if differences := [difference for difference in differences if difference.id not in ids]:
            raise OpsError(
                "\n    ".join(
                    [
                        "nothing was moved: the new cluster responds differently",
                        *behaviour.as_lines(differences),
                    ]
                ),
                f"correct {self._stack.settings.file.name}, then {suggest.pulumi('up')}. To "
                f"accept some or all differences: {suggest.ops('move --accept')} "
                f"{','.join(difference.id for difference in differences)}",
            )
        self._replies |= replies
        exceptions = ", apart from accepted differences" if self._accepted else ""
        print(f"\nBoth clusters respond identically{exceptions} (paths compared: {len(replies)}).")
        if unserved := sorted(
            {url.partition("/")[0] for url, reply in replies.items() if reply.status != 404}
            - set(settings.hosts)
        ):
            print(f"The new cluster does not serve {', '.join(unserved)}.")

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

    # The steps

    def switch_traffic(self) -> None:
        if self._is_repeated and not self._renames:
            return
        if self._redis and not self._is_repeated:
            with phase("copying sessions and caches"):
                self._redis.copy_keys(with_queues=False)
        self._write(self._worker)
        self._stack.changes.append("users")
        with phase(f"switching traffic to the {self.target.name} cluster"):
            dns, hosts = self._settings.dns, self._settings.hosts
            self._cloudflare.rename(
                renames(self._cloudflare.records(), dns.zone, hosts, self.target.name)
            )
        if self._redis and not self._is_repeated:
            self._redis.copy_keys(with_queues=False)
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
                for step in self._stack.engine.preview(Request(), quiet=True)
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
                self._stack.engine.up(Request(), message="move", quiet=True)
                return
        print(
            "Your settings have other changes too. To review and apply them: "
            f"{suggest.pulumi('up')}"
        )

    # Afterwards

    def report(self) -> Outcome:
        differences = []
        if self.target is self._new and not self._is_repeated:
            with phase("checking every host again"):
                differences = behaviour.compare(
                    self._replies,
                    behaviour.public_reply,
                    self._accepted,
                    seconds=urls.TIMEOUT_SECONDS,
                )
        services = self._stack.services_of(self._stack.history())
        results = smoke_test.check_urls(services, timeout=urls.TIMEOUT_SECONDS)
        print(f"\n{url_table(results)}\n")
        left_out = self._redis.left_out if self._redis else {}
        keys = sanitize(", ".join(list(left_out)[:5]))
        if len(left_out) > 5:
            keys += " …"
        if left_out:
            print(
                paint(
                    f"Redis keys not copied (already present, or of an unsupported type): {keys}",
                    "yellow",
                )
            )
        print(
            f"Traffic and workers are now on the {self.target.name} cluster. Commit and push "
            f"{self._stack.settings.file.name}."
        )
        if differences:
            what = "\n    ".join(
                ["responses have changed since the move", *behaviour.as_lines(differences)]
            )
            raise OpsError(
                what,
                "fix the differences, or move back to the old cluster: "
                f"{suggest.ops('move --back')}",
            )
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
            raise OpsError(
                "sessions and queued tasks were not copied",
                "rerun the command when both clusters are reachable",
            )
        return Outcome.FAILED if any(result.error for result in results) else Outcome.DONE
