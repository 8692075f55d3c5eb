"""`ops move`: users, workers and Redis go to the new cluster, or back.

    compare → sessions are copied → users → workers stop → tasks are copied → workers start

Before each step it writes down where users and workers belong. After a kill, the same command
goes on.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Annotated, Final

import typer

from honeydue.clients import urls
from honeydue.clients.cloudflare import Cloudflare
from honeydue.clients.log_lines import sanitize
from honeydue.config.settings import Move, Settings
from honeydue.config.timeouts import EDGE_SECONDS
from honeydue.errors import OpsError
from honeydue.moving import standby
from honeydue.moving.records import renames, side_of, users_of
from honeydue.release import smoke_test
from ops.cluster.lock import acquire_lock_if_possible, break_locks
from ops.command import BreakLock, Commands, StackOption, Yes
from ops.moving import behaviour, progress, routes
from ops.moving.behaviour import Reply
from ops.moving.progress import MOVE
from ops.moving.redis import RedisCopy
from ops.moving.sides import ClusterSide, NewSide, OldSide
from ops.moving.subtraction import Subtraction, as_text
from ops.pulumi.stack import Stack
from ops.release.apply import Outcome
from ops.terminal import confirmed, paint, phase, url_table

QUIET_MINUTES: Final = range(1, 55)  # reminders are due at the full hour

app = Commands()


@app.add
def move(
    stack: StackOption,
    kubeconfig: Annotated[str, typer.Argument(show_default="that of `init --from`")] = "",
    *,
    back: Annotated[bool, typer.Option("--back", help="Go back to the old cluster.")] = False,
    accept: Annotated[
        list[str] | None,
        typer.Option(metavar="ID,…", help="Accept these differences between the clusters."),
    ] = None,
    old_is_lost: Annotated[
        bool, typer.Option("--old-is-lost", help="Move without the old cluster and its Redis.")
    ] = False,
    yes: Yes = False,
    break_lock: BreakLock = False,
) -> Outcome:
    """Bring users, workers and Redis here from the old cluster, if both answer alike."""
    settings = stack.settings.checked()
    if not settings.move:
        raise OpsError(f"there is no old cluster: {MOVE} is not set", "read docs/moving-in.md")
    mover = Mover(stack, settings, settings.move, kubeconfig, back=back)
    mover.check(without_the_old_one=old_is_lost and not back)
    if not back:
        mover.compare(re.findall(r"\w+", " ".join(accept or ())))
    if not confirmed(f"Move users and workers to the {mover.target.name} cluster?", yes=yes):
        return Outcome.UNCHANGED
    break_locks(stack, force=break_lock)
    with acquire_lock_if_possible(stack, "move"):
        mover.wait_for_a_quiet_minute()
        mover.send_users()
        mover.hand_over()
        mover.update_state()
    return mover.report()


class Mover:
    """One run of `ops move`. Each step can be repeated after a kill."""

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
        self._records, self._accepted = self._cloudflare.records(), [*move.accepted]
        self._renames = renames(self._records, settings.dns.zone, settings.hosts, self.target.name)
        written = standby.progress(new.cluster.client) if new.identity else {}
        self._worker = written.get("worker", move.worker)
        self._replies = {
            url: Reply(*reply) for url, reply in json.loads(written.get("replies", "{}")).items()
        }
        """The old cluster's. They are kept, because it cannot be asked once its users are gone."""
        users = users_of(settings.hosts[0], self._records, settings.dns.zone)
        self._is_repeated = users == self._worker == self.target.name
        source, target = self.source.redis, self.target.redis
        self._redis = RedisCopy(source, target) if source and target else None

    # Before anything changes

    def check(self, *, without_the_old_one: bool) -> None:
        """A problem stops the way in. On the way back, the operator decides."""
        table, old = self._settings.services, self._old.application
        if (
            not self._old.identity and not without_the_old_one
        ) or self._old.identity == self._new.identity:
            lines = [f"{self._old.kubeconfig} does not open the old cluster", *self._old.problems]
            fix = "name a copy of its /etc/rancher/k3s/k3s.yaml: ops move FILE"
            if self.target is self._new and not self._old.identity:
                fix += "\n       If its servers are off or gone: ops move --old-is-lost"
            raise OpsError("\n    ".join(lines), fix)
        if self.target is self._new:
            names = [
                row.name
                for row in table.values()
                if row.port and row.replicas and row.name not in self._new.workers
            ]
        else:
            assert old  # it has answered
            names = [
                rule.service
                for host in self._settings.hosts
                for rule in old.rules_for(host)
                if rule.namespace == old.namespace
            ]
        problems = [*self.target.unready(names), *self.source.problems, *self.target.problems]
        if self.target is self._new and {*problems} - {*self._old.problems * without_the_old_one}:
            what = "\n    ".join(["nothing was moved", *problems])
            raise OpsError(
                what, "correct that, then run this again; `pulumi up` applies your settings"
            )
        for problem in [*problems, *self._unreachable()]:
            print(paint(problem, "yellow"))
        if not self.source.identity:
            print(
                paint("Its workers cannot be stopped. If they run, reminders come twice.", "yellow")
            )

    def _unreachable(self) -> list[str]:
        """Asks the old cluster by its parked names. If Cloudflare reaches it, it answers 404."""
        hosts = {
            r.name
            for r, _ in self._renames
            if side_of(r) == self.target.name == "old" and r.proxied
        }
        answers = urls.check([urls.UrlCheck(host, f"https://{host}") for host in hosts])
        return [
            f"{a.url}: {a.blocked or a.error}"
            for a in answers
            if a.blocked or not 0 < a.status < 500
        ]

    def compare(self, ids: Sequence[str]) -> None:
        """Raises OpsError for a difference that the operator has not accepted."""
        old, settings = self._old.application, self._settings
        if not old or not self._old.identity:
            return
        if left_out := as_text(Subtraction(old, settings).lines()):
            print(f"{left_out}\n")
        hosts = routes.hosts_of(old.cluster, old.host, self._records, settings.dns.zone)
        if not self._renames and not {*hosts} - {*settings.hosts}:
            return
        with phase("both clusters are asked"):
            replies = behaviour.of_the_old_cluster(hosts, old.rules, settings)
            with behaviour.before_users_come(self._new.cluster, settings) as ask:
                differences = behaviour.compare(replies, ask, self._accepted, seconds=3)
        if accepted := [str(difference) for difference in differences if difference.id in ids]:
            self._accepted += accepted
            self._stack.settings.set(f"{MOVE}.accepted", self._accepted)
        if differences := [difference for difference in differences if difference.id not in ids]:
            raise OpsError(
                "\n    ".join(
                    [
                        "nothing was moved: the new cluster answers differently",
                        *behaviour.as_lines(differences),
                    ]
                ),
                f"correct {self._stack.settings.file.name}, then pulumi up. To accept some or all "
                "of them: "
                f"ops move --accept {','.join(difference.id for difference in differences)}",
            )
        self._replies |= replies
        print(f"\n{len(replies)} paths answer alike{', or as you accept' * bool(self._accepted)}.")
        if staying := sorted(
            {url.partition("/")[0] for url, reply in replies.items() if reply.status != 404}
            - {*settings.hosts}
        ):
            print(f"The new cluster does not serve {', '.join(staying)}.")

    def wait_for_a_quiet_minute(self) -> None:
        """Workers stop when the last user has followed, and must not miss the full hour."""
        minute, minutes = datetime.now(UTC).minute, self._seconds_until_all_follow() // 60
        is_quiet = all(
            m % 60 in QUIET_MINUTES for m in range(minute, minute + min(minutes, 30) + 1)
        )
        if not is_quiet and self._worker != "none" and self.source.workers and self.source.identity:
            with phase("reminders of the full hour go out first"):
                time.sleep(60 * ((61 - minute) % 60))

    def _seconds_until_all_follow(self) -> int:
        """Phones remember a record that is not proxied: for its TTL, or five minutes for "auto"."""
        hosts = self._settings.hosts
        direct = [
            r for r in self._records if re.sub(r"^old[-.]", "", r.name) in hosts and not r.proxied
        ]
        return max([EDGE_SECONDS, *(max(int(record.ttl), 300) for record in direct)])

    # The steps

    def send_users(self) -> None:
        if self._is_repeated and not self._renames:
            return
        if self._redis and not self._is_repeated:
            with phase("sessions and caches are copied"):
                self._redis.copy_keys(with_queues=False)
        self._write(self._worker)
        self._stack.changes.append("users")
        with phase(f"users go to the {self.target.name} cluster"):
            dns, hosts = self._settings.dns, self._settings.hosts
            self._cloudflare.rename(
                renames(self._cloudflare.records(), dns.zone, hosts, self.target.name)
            )
        if self._redis and not self._is_repeated:
            self._redis.copy_keys(with_queues=False)
        seconds = self._seconds_until_all_follow()
        with phase(f"the last ones follow within {seconds} s"):
            time.sleep(seconds)

    def hand_over(self) -> None:
        """No worker runs while a task is in both queues, so none is done twice."""
        source, target = self.source, self.target
        self._write("none")
        self._stack.changes.append("workers")
        with phase("the workers stop"):
            for side in (source, target):
                if side.identity:
                    side.set_workers(running=False)
            target.skip_runs(source.last_runs() if source.identity else {})
        if self._redis:
            with phase("tasks and the newest keys are copied"):
                self._redis.move_tasks()
                if not self._is_repeated:  # Sessions that have ended since would come back.
                    self._redis.copy_keys(with_queues=True)
        if (
            target is self._new
        ):  # From here on, `pulumi up` can correct a worker that does not start.
            self._write("new")
        with phase(f"the {target.name} workers start"):
            target.set_workers(running=True)
        self._write(target.name)

    def _write(self, worker: str) -> None:
        cluster = self._new.cluster if self._new.identity else None
        progress.write(self._stack, cluster, self.target.name, worker, json.dumps(self._replies))

    def update_state(self) -> None:
        """Lets Pulumi write down the move, unless `up` would change something else too."""
        if self._new.problems:
            return
        workers = tuple(f"::workloads-{row}" for row in self._new.workers)
        with phase("Pulumi's state follows"):
            steps = [
                step for step in self._stack.engine.preview(quiet=True) if step.op.value != "same"
            ]
            if all(
                step.op.value == "update"
                and (
                    step.type.endswith("DnsRecord")
                    or step.urn.endswith("Stash::infrastructure")
                    or step.urn.removesuffix("-service").endswith(workers)
                )
                for step in steps
            ):
                self._stack.engine.up(message="move", quiet=True)
                return
        print("Your settings have other changes too. To see and apply them: pulumi up")

    # Afterwards

    def report(self) -> Outcome:
        differences = []
        if self.target is self._new and not self._is_repeated:
            with phase("every host is asked again"):
                differences = behaviour.compare(
                    self._replies, behaviour.as_a_user, self._accepted, seconds=urls.TIMEOUT_SECONDS
                )
        table = self._stack.services_of(self._stack.releases())
        answers = smoke_test.check_urls(table, timeout=urls.TIMEOUT_SECONDS)
        print(f"\n{url_table(answers)}\n")
        left_out = self._redis.left_out if self._redis else {}
        keys = sanitize(", ".join([*left_out][:5])) + " …" * (len(left_out) > 5)
        if left_out:
            print(paint(f"Not copied; Redis has them or cannot take them: {keys}", "yellow"))
        print(
            f"Users and workers are at the {self.target.name} cluster. "
            f"Commit and push {self._stack.settings.file.name}."
        )
        if differences:
            what = "\n    ".join(
                ["users now get other answers than before", *behaviour.as_lines(differences)]
            )
            raise OpsError(what, "correct that, or: ops move --back")
        if {*left_out.values()} & {"list", "stream"}:
            what = f"if {keys} hold tasks, those of the {self.source.name} Redis are not done"
            raise OpsError(
                what, "compare both, by LRANGE or XRANGE in: kubectl exec … -- redis-cli"
            )
        if (
            not self._redis
            and (self.source.redis or self.target.redis)
            and self.source.problems + self.target.problems
        ):
            raise OpsError(
                "sessions and waiting tasks were not copied",
                "when both clusters answer, run this again",
            )
        return Outcome.FAILED if any(answer.error for answer in answers) else Outcome.DONE
