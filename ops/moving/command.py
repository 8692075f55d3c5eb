"""`ops move`: users, the worker and its queue go to the new cluster, or back.

    check everything → users → the worker ends → its queue is copied → the worker starts

honeydue:move says before each step where users and the worker belong. So after a kill `pulumi up`
does no harm, and the same command goes on.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated, Final

import typer

from honeydue.cloudflare.client import Cloudflare, Record
from honeydue.cloudflare.zone import EDGE_SECONDS
from honeydue.config import variables
from honeydue.config.settings import Settings
from honeydue.errors import OpsError
from honeydue.k3s.cluster import Cluster
from honeydue.kubernetes.client import is_true, name_of
from honeydue.moving.records import other_hosts, renames, side_of
from honeydue.patience import Patience
from ops.cluster import urls
from ops.cluster.operation import alone_if_possible, break_locks
from ops.command import BreakLock, Commands, Here, Yes
from ops.moving.pods import Process, old_cluster, pods_of, routes
from ops.moving.redis import Queue
from ops.pulumi.changes import MOVE, table_of
from ops.pulumi.stack import Stack
from ops.release.apply import Outcome
from ops.terminal import confirmed, paint, phase

QUIET_MINUTES: Final = range(1, 55)  # reminders are due at the full hour

app = Commands()


@app.add
def move(
    stack: Here,
    kubeconfig: Annotated[str, typer.Argument(show_default="that of `init --from`")] = "",
    *,
    back: Annotated[bool, typer.Option("--back", help="Go back to the old cluster.")] = False,
    yes: Yes = False,
    break_lock: BreakLock = False,
) -> Outcome:
    """Bring users and the worker here from the old cluster. They notice nothing."""
    settings = stack.settings()
    if not settings.move:
        raise OpsError(f"there is no old cluster: {MOVE} is not set", "read docs/moving-in.md")
    kubeconfig = kubeconfig or str(stack.folder / Path(settings.move.kubeconfig).expanduser())
    cloudflare = Cloudflare(settings.cloudflare_token.get_secret_value(), settings.dns.zone_id)
    old = Side("old", old_cluster(kubeconfig), settings, settings.move.old_worker)
    new = Side("new", stack.connect(), settings)
    if not old.identity or old.identity == new.identity:
        what = "\n    ".join([f"{kubeconfig} does not open the old cluster", *old.problems])
        raise OpsError(what, "name a copy of its /etc/rancher/k3s/k3s.yaml: ops move FILE")
    source, target = (new, old) if back else (old, new)
    if not _agreed(source, target, cloudflare.records(), settings, yes=yes):
        return Outcome.UNCHANGED
    break_locks(stack, force=break_lock)
    with alone_if_possible(stack, "move"):
        _send_users(stack, cloudflare, settings, target.name)
        _hand_over(stack, source, target)
        if not new.problems:
            _update_state(stack)
    answers = urls.check_outputs(stack.outputs(), patience=urls.PATIENCE)
    print(f"\n{urls.as_table(answers)}\n")
    print(f"Users and the worker are at the {target.name} cluster. Commit {stack.file.name}.")
    if not (source.queue and target.queue):
        raise OpsError("waiting tasks were not copied", "when both clusters answer, run this again")
    return Outcome.FAILED if any(each.wrong for each in answers) else Outcome.DONE


def _main_hosts(settings: Settings) -> list[str]:
    """The host of honeyDue's API, and that of its admin panel if it has one."""
    api, admin = (variables.hosts_of(target, settings.services) for target in ("api", "admin"))
    if not api:
        what = "only honeyDue can be moved, and no row with hosts builds the target api"
        raise OpsError(what, "read docs/moving-in.md")
    return [api[0], *admin[:1]]


class Side:
    """The "old" or the "new" cluster. Looks at everything that the move will need."""

    def __init__(
        self, name: str, cluster: Cluster, settings: Settings, worker: str = "worker"
    ) -> None:
        self.name, self._cluster, self._worker = name, cluster, worker
        self.identity = ""  # stays empty when the cluster does not answer
        self.queue: Queue | None = None
        self.problems: list[str] = []
        self.unready: list[str] = []
        api, *panel = hosts = _main_hosts(settings)
        try:
            found = routes(cluster)
            if not {api, *panel} <= found.keys():
                raise OpsError(f"no Ingress has {' and '.join(hosts)}")
            self._namespace = found[api][0]
            pods_of(cluster, "Deployment", self._namespace, worker)
            self.identity = cluster.find("Namespace", "kube-system")["metadata"]["uid"]
            for host in hosts:
                pods = pods_of(cluster, "Service", *found[host])
                ready = sum(is_true(pod, "Ready") for pod in pods)
                if ready < max(len(pods), 1):
                    self.unready.append(f"{host} has {ready} of {len(pods)} {name} pods ready")
            self.queue = Queue(Process(cluster, "Service", *found[api]))
        except OpsError as error:
            self.problems.append(f"the {name} cluster: {error.what}")

    def scale_worker(self, replicas: int) -> None:
        """Returns when exactly so many pods exist, and are ready."""

        def wrong() -> list[str]:
            pods = pods_of(self._cluster, "Deployment", self._namespace, self._worker)
            right = len(pods) == replicas and all(is_true(pod, "Ready") for pod in pods)
            return [] if right else [*map(name_of, pods)] or ["no pod"]

        self._cluster.patch(
            "Deployment", self._worker, self._namespace, spec={"replicas": replicas}
        )
        if left := Patience(300).until(wrong):
            what = f"the {self.name} worker does not {'start' if replicas else 'end'}: {left[0]}"
            raise OpsError(what, "correct that, then run this again")


def _agreed(
    source: Side, target: Side, records: Sequence[Record], settings: Settings, *, yes: bool
) -> bool:
    """A problem stops the way in. On the way back, the operator decides."""
    problems = [*source.problems, *target.problems, *target.unready]
    problems += _unreachable(
        renames(records, settings.dns.zone, settings.hosts, target.name), target.name
    )
    if problems and target.name == "new":
        what = "\n    ".join(["nothing was moved", *problems])
        raise OpsError(what, "correct that, then run this again")
    for problem in problems:
        print(paint(problem, "yellow"))
    if not source.identity:
        print(paint("Its worker cannot be ended. If that runs, reminders come twice.", "yellow"))
    if others := [
        host for host in other_hosts(records, settings.hosts) if not host.startswith("old")
    ]:
        print(
            f"These hosts do not move, and the zone stays {settings.dns.ssl}: {', '.join(others)}"
        )
    return confirmed(f"Move users and the worker to the {target.name} cluster?", yes=yes)


def _unreachable(names: Sequence[tuple[Record, str]], to: str) -> Iterator[str]:
    """Asks by the parked names. A server that Cloudflare reaches answers them with 404."""
    hosts = {each["name"] for each, _ in names if side_of(each) == to and each["proxied"]}
    for answer in urls.check({host: [f"https://{host}"] for host in hosts}):
        if answer.blocked or not 0 < answer.status < 500:
            yield f"{answer.url}: {answer.blocked or answer.wrong}"


def _send_users(stack: Stack, cloudflare: Cloudflare, settings: Settings, to: str) -> None:
    stack.set(f"{MOVE}.users", to)
    stack.changes.append("users")
    with phase(f"users go to the {to} cluster"):
        records = cloudflare.records()
        cloudflare.rename(renames(records, settings.dns.zone, settings.hosts, to))
    # Phones remember a record that is not proxied: for its TTL, or five minutes if that is "auto".
    api = [
        each for each in records if each["name"].removeprefix("old-") == _main_hosts(settings)[0]
    ]
    seconds = max([EDGE_SECONDS] + [max(each["ttl"], 300) for each in api if not each["proxied"]])
    with phase(f"the last ones follow within {seconds} s"):
        time.sleep(seconds)


def _hand_over(stack: Stack, source: Side, target: Side) -> None:
    """No worker runs while a task is in both queues, so none is done twice."""
    minute = datetime.now(UTC).minute
    if minute not in QUIET_MINUTES and stack.config()[MOVE]["worker"] != "none":
        with phase("reminders of the full hour go out first"):
            time.sleep(60 * ((61 - minute) % 60))
    stack.set(f"{MOVE}.worker", "none")
    with phase("the worker ends"):
        for side in (source, target):
            if side.identity:
                side.scale_worker(0)
    if source.queue and target.queue:
        with phase("its queue is copied"):
            tasks = source.queue.do("export")
            target.queue.do("import", tasks)
            source.queue.do("forget", tasks)
    if target.name == "new":
        stack.set(f"{MOVE}.worker", "new")
    with phase(f"the {target.name} worker starts"):
        target.scale_worker(1)
    # No `pulumi up` can start the old worker, so the move counts as unfinished until it runs.
    stack.set(f"{MOVE}.worker", target.name)


def _update_state(stack: Stack) -> None:
    """Lets Pulumi write down the move, unless `up` would change something else too."""
    once = [row.name for row in table_of(stack.config()).values() if row.singleton or row.schedule]
    with phase("Pulumi's state follows"):
        steps = [step for step in stack.preview(quiet=True) if step.op.value != "same"]
        moved = [
            step
            for step in steps
            if step.type.endswith("DnsRecord")
            or step.urn.removesuffix("-service").endswith(
                tuple(f"::workloads-{row}" for row in once)
            )
        ]
        if steps == moved and all(step.op.value == "update" for step in steps):
            stack.up(message="move", quiet=True)
            return
    print("Your settings have other changes too. To see and apply them: pulumi up")
