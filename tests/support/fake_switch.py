"""A `FakeProduction` whose last deploy has damaged its database, for `ops database switch`."""

from __future__ import annotations

import copy
import json
from collections.abc import Callable
from functools import partial
from typing import Final

import httpx2
from lightkube.resources.apps_v1 import Deployment
from lightkube.resources.batch_v1 import CronJob, Job
from lightkube.resources.core_v1 import Pod, Secret

from honeydue.clients.kubernetes.client import NAME, Manifest
from honeydue.kubernetes.manifests import labels
from tests.support.fake_api import FakeApi, finish
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import resource
from tests.support.fake_workloads import DATABASE_PASSWORD, Jobs, ended, log_line

GOOD: Final = "2"
"""The revision before the bad one, with commit aaaaaaa."""
_KINDS: Final = {"deployments", "replicasets", "pods", "jobs", "cronjobs", "secrets"}


class Damaged:
    """Runs commit bbbbbbb on the database `app`. A backup was restored as `restored`."""

    def __init__(self, prod: FakeProduction) -> None:
        self.has_tables = {"db.vendor.net/app": True, "db.vendor.net/restored": True}
        self.backup_ends = "Complete"
        self.on_event: Callable[[str], object] = lambda _: None
        self.cluster = FakeApi()
        self._prod = prod
        self._log = prod.folder / ".events"
        self._log.touch()
        Jobs(prod)
        self.program = FakeProgram(prod)
        api = {"database": {"URL": "url"}, "calls": ["redis"], "preDeploy": ["migrate"]}
        self.program.up({f"services.api.{key}": value for key, value in api.items()})
        self.program.up({"release": "bbbbbbb"})
        self.program.meanwhile = self._deploy
        self._add_workloads()
        self.cluster.on_create = self._run
        prod.network.kubernetes = self._respond
        flush = f"echo flush >> {self._log}; echo OK"
        prod.install_tool("kubectl", f'case "$*" in *FLUSHALL) {flush};; *PING) echo PONG;; esac')

    @property
    def events(self) -> list[str]:
        return self._log.read_text().splitlines()

    def _note(self, event: str) -> None:
        with self._log.open("a") as log:
            print(event, file=log)
        self.on_event(event)

    def _add_workloads(self) -> None:
        cluster = self.cluster
        for name in ("api", "redis", "redis-standby"):
            about = {"labels": labels(name)}
            live = cluster.add(Deployment, name, metadata=about, spec={"replicas": 1})
            entry = resource("kubernetes:apps/v1:Deployment", name, copy.deepcopy(live))
            self._prod.pulumi.resources.append(entry)
            live["status"] |= {"readyReplicas": 1, "availableReplicas": 1}
            cluster.add_pod(f"{name}-1", name)
        spec = self._prod.cluster.others["cronjobs/database-backup"]["spec"]
        for name in ("cleanup", "database-backup"):
            cluster.add(CronJob, name, metadata={"labels": labels(name)}, spec=spec)
        cluster.add(Job, "cleanup-1", metadata={"labels": labels("cleanup")})
        cluster.add_pod("cleanup-1", "cleanup")

    def _deploy(self) -> None:
        """Check invariant 27, and start api."""
        assert self.cluster.names(Pod) >= {"redis-1", "redis-standby-1"}
        if self._prod.pulumi.updates[-1].operation.action == "switch":
            assert not self.cluster.names(Pod) & {"api-1", "cleanup-1"}
            assert "cleanup-1" not in self.cluster.names(Job)
            assert self.cluster.stored(CronJob, "cleanup")["spec"]["suspend"]
            assert self.cluster.stored(Deployment, "api")["spec"]["replicas"] == 0
        self.cluster.stored(Deployment, "api")["spec"]["replicas"] = 1
        self.cluster.add_pod("api-1", "api")
        self._note("deploy")

    def _respond(self, request: httpx2.Request) -> httpx2.Response:
        *_, kind, name = parts = request.url.path.split("/")
        if _KINDS.isdisjoint(parts) and name != "v1":
            if (request.method, name) == ("DELETE", "database-switch"):
                self._note("finish")
            response = self._prod.cluster.respond(request)
            if b'"progress"' in request.content:
                self._note("record")
            return response
        if (request.method, kind) == ("DELETE", "pods") and "-run-" not in name:
            self.terminate(name, json.loads(request.content).get("gracePeriodSeconds", 660))
            return httpx2.Response(200, json={})
        response = self.cluster._respond(request)
        if (request.method, kind) == ("PATCH", "deployments"):
            self.terminate(f"{name}-1", 660)
            self._note("scale")
        return response

    def terminate(self, name: str, seconds: int) -> None:
        """Remove a pod after its first grace period. Like a kubelet, ignore any later one."""
        if name not in self.cluster.names(Pod):
            return
        about, clock = self.cluster.stored(Pod, name)["metadata"], self._prod.cluster
        if "deletionTimestamp" not in about:
            about["deletionTimestamp"] = about["creationTimestamp"]
            about["deletionGracePeriodSeconds"] = seconds
            clock.later[clock.clock + seconds + len(name) / 100] = partial(self._exit, name)

    def _exit(self, name: str) -> None:
        self.cluster.discard(Pod, name)
        self._note("exit")

    def _run(self, item: Manifest) -> None:
        name = item["metadata"]["name"]
        if item["kind"] == "Job":
            finish(item, self.backup_ends)
            login = self.cluster.stored(Secret, "database-login-backup")["stringData"]
            self._note(f"back up {login['PGDATABASE']}")
        elif item["kind"] == "Pod":
            code, output = self._psql(self.cluster.stored(Secret, name)["stringData"])
            item["status"] = ended(name, item["metadata"]["labels"][NAME], 0, code)["status"]
            item["status"]["containerStatuses"][0]["name"] = "psql"
            self.cluster.logs[name] = log_line("01.0", output)

    def _psql(self, login: dict[str, str]) -> tuple[int, str]:
        database = "{PGHOST}/{PGDATABASE}".format_map(login)
        if login["PGPASSWORD"] != DATABASE_PASSWORD:
            return 2, "FATAL: password authentication failed"
        if database not in self.has_tables:
            return 2, "FATAL: database does not exist"
        return 0, " has tables" if self.has_tables[database] else "(0 rows)"
