"""The old and the new cluster, as far as a move needs them: their workers and their Redis."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

from honeydue.clients.kubernetes import NAMESPACE
from honeydue.clients.waiting import wait_until
from honeydue.config import services
from honeydue.config.services import REDIS, Service, Services
from honeydue.config.settings import Move
from honeydue.errors import OpsError
from honeydue.moving import records, standby
from ops.moving.application import OldApplication
from ops.moving.json_cluster import Cluster, dig, is_true, name_of, path
from ops.moving.pods import old_cluster, pods_of
from ops.moving.redis import RedisServer
from ops.pulumi.stack import Stack


class ClusterSide:
    """Looks at everything that the move will need. What fails becomes one of its `problems`."""

    name: records.Side
    cluster: Cluster

    def __init__(self, move: Move, table: Services, names: Mapping[str, str]) -> None:
        """`names`: row → its Deployment or CronJob in this cluster."""
        self.workers = {
            names[row.name]: row for row in standby.workers(move, table) if row.name in names
        }
        self.namespace = NAMESPACE
        self.identity = ""
        """Stays empty when the cluster does not answer."""
        self.redis: RedisServer | None = None
        self.problems: list[str] = []

    @contextmanager
    def _looking(self) -> Iterator[None]:
        try:
            yield
        except OpsError as error:
            self.problems.append(f"the {self.name} cluster: {error.what}")

    def _identify(self) -> None:
        self.identity = self.cluster.find("Namespace", "kube-system")["metadata"]["uid"]
        for name, row in [*self.workers.items()]:
            if not self.cluster.find(_kind(row), name, self.namespace):
                del self.workers[name]
                self.problems.append(f"the {self.name} cluster has no {_kind(row)} {name}")

    def unready(self, names: Sequence[str]) -> Iterator[str]:
        """`names`: of Services."""
        for name in dict.fromkeys(names) if self.identity else ():
            with self._looking():
                pods = pods_of(self.cluster, "Service", self.namespace, name)
                if (ready := sum(is_true(pod, "Ready") for pod in pods)) < max(len(pods), 1):
                    yield f"the {self.name} cluster: {name} has {ready} of {len(pods)} pods ready"

    def working(self) -> set[str]:
        """The rows whose workers have a pod here, or a schedule."""
        return {
            row.name
            for name, row in self.workers.items()
            if (
                not dig(self.cluster.find("CronJob", name, self.namespace), "spec", "suspend")
                if row.schedule
                else pods_of(self.cluster, "Deployment", self.namespace, name)
            )
        }

    def last_runs(self) -> dict[str, str | None]:
        """Scheduled row → when it was last started here."""
        jobs = {
            row.name: self.cluster.find("CronJob", name, self.namespace)
            for name, row in self.workers.items()
            if row.schedule
        }
        return {row: dig(job, "status", "lastScheduleTime") for row, job in jobs.items()}

    def skip_runs(self, until: Mapping[str, str | None]) -> None:
        """Kubernetes makes up for the last run that a suspended CronJob has missed. The other
        cluster has done that one."""
        now, own = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}", self.last_runs()
        for name, row in self.workers.items():
            if row.schedule:
                last = max(until.get(row.name) or now, own[row.name] or "")
                where = f"{path('CronJob', name, self.namespace)}/status"
                self.cluster.request("PATCH", where, {"status": {"lastScheduleTime": last}})

    def set_workers(self, *, running: bool) -> None:
        """Returns when exactly the right pods exist, and are ready."""

        def wrong() -> list[str]:
            waiting = []
            for name, row in self.workers.items():
                pods = (
                    []
                    if row.schedule
                    else pods_of(self.cluster, "Deployment", self.namespace, name)
                )
                ready = sum(is_true(pod, "Ready") for pod in pods)
                if not row.schedule and {ready, len(pods)} != {row.replicas * running}:
                    waiting.append(", ".join(map(name_of, pods)) or f"{name} has no pod")
            return waiting

        for name, row in self.workers.items():
            spec = (
                {"suspend": not running} if row.schedule else {"replicas": row.replicas * running}
            )
            self.cluster.patch(_kind(row), name, self.namespace, spec=spec)
        seconds = max(
            [300, *(max(row.start_seconds, row.stop_seconds) + 60 for row in self.workers.values())]
        )
        if left := wait_until(wrong, seconds):
            what = f"the {self.name} worker does not {'start' if running else 'stop'}: {left[0]}"
            raise OpsError(what, "correct that, then run this again")


class OldSide(ClusterSide):
    name = "old"

    def __init__(self, stack: Stack, move: Move, table: Services, kubeconfig: str = "") -> None:
        super().__init__(move, table, move.workers)
        self.kubeconfig = kubeconfig or str(stack.folder / Path(move.kubeconfig).expanduser())
        self.application: OldApplication | None = None
        tls = stack.settings.origin_has_tls
        with self._looking():
            self.cluster = old_cluster(self.kubeconfig)
            self.application = OldApplication(self.cluster, services.hosts(table.values()), tls=tls)
            self.namespace = self.application.namespace
            self._identify()
            self.redis = self.application.redis if services.has_redis(table) else None


class NewSide(ClusterSide):
    name = "new"

    def __init__(self, stack: Stack, move: Move, table: Services) -> None:
        super().__init__(move, table, {name: name for name in table})
        with self._looking():
            self.cluster = Cluster(stack.connect())
            self._identify()
            if services.has_redis(table):
                self.redis = RedisServer.behind(self.cluster, NAMESPACE, REDIS)


def _kind(row: Service) -> str:
    return "CronJob" if row.schedule else "Deployment"
