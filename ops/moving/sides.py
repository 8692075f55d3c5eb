"""Controls the workers and Redis of the old and the new cluster during a move."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

from honeydue.clients.kubernetes.client import NAMESPACE
from honeydue.config.models import services
from honeydue.config.models.services import REDIS, Service, Services
from honeydue.config.models.settings import Move
from honeydue.errors import OpsError
from honeydue.local.waiting import wait_until
from honeydue.moving import move_state, records
from ops.moving.application import OldApplication
from ops.moving.json_cluster import JsonCluster, dig, is_true, name_of, path
from ops.moving.pods import old_cluster, pods_of
from ops.moving.redis import RedisServer
from ops.pulumi.stack import Stack


class ClusterSide:
    """The old or the new cluster of `ops move`, with its background workers and its Redis.

    Errors that occur while inspecting the cluster are collected in `problems` instead of raised.
    """

    name: records.Side
    cluster: JsonCluster

    def __init__(self, move: Move, declared: Services, names: Mapping[str, str]) -> None:
        """Select the background workers among the `declared` services.

        `names` maps each service to the name of its Deployment or CronJob in this cluster.
        """
        self.workers = {
            names[service.name]: service
            for service in move_state.workers(move, declared)
            if service.name in names
        }
        self.namespace = NAMESPACE
        self.identity = ""
        """The UID of the kube-system namespace, or "" if the cluster is unreachable."""
        self.redis: RedisServer | None = None
        self.shares_redis = False
        """True if Redis may have users that the move does not switch."""
        self.problems: list[str] = []

    @contextmanager
    def _collecting_problems(self) -> Iterator[None]:
        try:
            yield
        except OpsError as error:
            self.problems.append(f"the {self.name} cluster: {error.what}")

    def _identify(self) -> None:
        self.identity = self.cluster.find("Namespace", "kube-system")["metadata"]["uid"]
        for name, service in list(self.workers.items()):
            if not self.cluster.find(_kind(service), name, self.namespace):
                del self.workers[name]
                self.problems.append(f"the {self.name} cluster has no {_kind(service)} {name}")

    def unready(self, names: Sequence[str]) -> Iterator[str]:
        """Yield a message for each of these Services that has unready pods, or none at all."""
        if not self.identity:
            return
        for name in dict.fromkeys(names):
            with self._collecting_problems():
                pods = pods_of(self.cluster, "Service", self.namespace, name)
                if (ready := sum(is_true(pod, "Ready") for pod in pods)) < max(len(pods), 1):
                    yield f"the {self.name} cluster: {name} has {ready} of {len(pods)} pods ready"

    def is_down(self, name: str) -> bool:
        """Return whether this Service has pods, but no ready one."""
        pods = pods_of(self.cluster, "Service", self.namespace, name)
        return bool(pods) and not any(is_true(pod, "Ready") for pod in pods)

    def working(self) -> set[str]:
        """Return the workers that have a pod or an unsuspended CronJob in this cluster."""
        working = set()
        for name, service in self.workers.items():
            if service.schedule:
                if not dig(self.cluster.find("CronJob", name, self.namespace), "spec", "suspend"):
                    working.add(service.name)
            elif pods_of(self.cluster, "Deployment", self.namespace, name):
                working.add(service.name)
        return working

    def last_runs(self) -> dict[str, str | None]:
        """Return the time at which each scheduled service last started in this cluster."""
        jobs = {
            service.name: self.cluster.find("CronJob", name, self.namespace)
            for name, service in self.workers.items()
            if service.schedule
        }
        return {service: dig(job, "status", "lastScheduleTime") for service, job in jobs.items()}

    def skip_runs(self, until: Mapping[str, str | None]) -> None:
        """Keep this cluster's CronJobs from repeating runs that the other cluster performed.

        When a suspended CronJob is resumed, Kubernetes starts its last missed run. To prevent that,
        advance `lastScheduleTime` to the time in `until`: the service's last run in the other
        cluster.
        """
        now, own = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}", self.last_runs()
        for name, service in self.workers.items():
            if service.schedule:
                last = max(until.get(service.name) or now, own[service.name] or "")
                api_path = f"{path('CronJob', name, self.namespace)}/status"
                self.cluster.request("PATCH", api_path, {"status": {"lastScheduleTime": last}})

    def set_workers(self, *, running: bool) -> None:
        """Start or stop the workers, and wait until their pods are ready or deleted."""

        def pending() -> list[str]:
            waiting = []
            for name, service in self.workers.items():
                if service.schedule:
                    continue
                wanted = service.replicas if running else 0
                pods = pods_of(self.cluster, "Deployment", self.namespace, name)
                ready = sum(is_true(pod, "Ready") for pod in pods)
                if ready != wanted or len(pods) != wanted:
                    waiting.append(", ".join(map(name_of, pods)) or f"{name} has no pod")
            return waiting

        for name, service in self.workers.items():
            spec: dict[str, object]
            if service.schedule:
                spec = {"suspend": service.suspend or not running}
            else:
                spec = {"replicas": service.replicas if running else 0}
            self.cluster.patch(_kind(service), name, self.namespace, spec=spec)
        seconds = max(
            [
                300,
                *(
                    max(service.start_seconds, service.stop_seconds) + 60
                    for service in self.workers.values()
                ),
            ]
        )
        if remaining := wait_until(pending, seconds):
            what = (
                f"a worker in the {self.name} cluster failed to "
                f"{'start' if running else 'stop'}: {remaining[0]}"
            )
            raise OpsError(what, "find the cause in that pod's log, then rerun the command")


class OldSide(ClusterSide):
    name = "old"

    def __init__(self, stack: Stack, move: Move, declared: Services, kubeconfig: str = "") -> None:
        super().__init__(move, declared, move.workers)
        self.kubeconfig = kubeconfig or str(stack.folder / Path(move.kubeconfig).expanduser())
        self.application: OldApplication | None = None
        tls = stack.settings.origin_has_tls
        with self._collecting_problems():
            self.cluster = old_cluster(self.kubeconfig)
            self.application = OldApplication(
                self.cluster, services.hosts(declared.values()), tls=tls
            )
            self.namespace = self.application.namespace
            self._identify()
            self.redis = self.application.redis if services.has_redis(declared) else None
            hosts = {r.host for r in self.application.rules if r.namespace == self.namespace}
            other_hosts = hosts - {"", *services.hosts(declared.values())}
            self.shares_redis = bool(other_hosts) or not self.application.redis_workload


class NewSide(ClusterSide):
    name = "new"

    def __init__(self, stack: Stack, move: Move, declared: Services) -> None:
        super().__init__(move, declared, {name: name for name in declared})
        self.progress: Mapping[str, str] = {}
        """What the last `ops move` has recorded in this cluster."""
        with self._collecting_problems():
            self.cluster = JsonCluster(stack.connect())
            self._identify()
            self.progress = move_state.progress(self.cluster.client)
            if services.has_redis(declared):
                self.redis = RedisServer.behind(self.cluster, NAMESPACE, REDIS)


def _kind(service: Service) -> str:
    return "CronJob" if service.schedule else "Deployment"
