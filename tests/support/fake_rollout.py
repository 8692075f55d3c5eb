"""A `FakeCluster` with one Deployment, `api`, whose controller and users follow a simulated clock.

The controller does what kubernetes/pkg/controller/deployment does with `maxSurge: 1` and
`maxUnavailable: 0`. A pod's image determines how it behaves:

    crashes       it exits at once, again and again
    never-ready   its readiness probe fails
    answers-NNN   it is ready, but responds to PATH with that status
    hangs         it is ready, but its requests never end
"""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from itertools import count
from types import ModuleType, SimpleNamespace
from typing import Any, Final
from urllib.parse import parse_qsl, urlsplit

import pytest

from honeydue.clients.kubernetes.client import NAME, NAMESPACE, SYSTEM, Manifest, Response
from tests.support.fake_cluster import FakeCluster, pod
from tests.support.pod_statuses import crash

PATH: Final = "/api/tasks/"
LOG: Final = "the last line of the log"
PROBE: Final = "Readiness probe failed: HTTP probe failed with statuscode: 503"
_START_SECONDS: Final = 2
_MAX_SECONDS: Final = 300


class FakeRollout(FakeCluster):
    """Starts with a finished rollout of `image`."""

    def __init__(self, image: str = "old", replicas: int = 3) -> None:
        super().__init__()
        self.requested_paths: list[str] = []
        """What the users request each second."""
        self.evicted = 0
        """How many evicted pods of the first image are still listed."""
        self.hanging = 0
        self._epoch = datetime.now(UTC)
        self._numbers = count(1)
        self._turn = 0
        self._lock = threading.Lock()
        self._access_log: list[tuple[float, str]] = []
        self._replica_sets: dict[str, Manifest] = {}
        self._started: dict[str, dict[int, float]] = {}
        """When each pod was created, by its image and number."""
        spec = {"replicas": replicas, "minReadySeconds": 5, "progressDeadlineSeconds": 60}
        self.spec: Manifest = spec | {"strategy": {"type": "RollingUpdate"}}
        self.metadata: Manifest = self._metadata("api") | {"generation": 0, "managedFields": []}
        self.clock = -600
        self.apply(image)
        while self.clock < 0:
            self.clock += 100
            self._reconcile()

    def own_the_clock(self, monkeypatch: pytest.MonkeyPatch, *modules: ModuleType) -> None:
        """Also give the simulated clock to `modules`, which import `time`."""
        super().own_the_clock(monkeypatch)
        time = SimpleNamespace(sleep=self._sleep, monotonic=lambda: self.clock)
        for module in modules:
            monkeypatch.setattr(module, "time", time)

    def apply(self, image: str) -> None:
        """Change the pod template, as Pulumi does."""
        containers = [{"name": "api", "image": image}]
        template = {"metadata": {"labels": {NAME: "api"}}, "spec": {"containers": containers}}
        self.change("pulumi", template=template)

    def change(self, manager: str, **spec: Any) -> None:
        self.spec |= spec
        assert self.spec["progressDeadlineSeconds"] > self.spec["minReadySeconds"], "it is invalid"
        fields: Manifest = {"f:spec": {f"f:{name}": {} for name in spec}}
        self.metadata["managedFields"].append({"manager": manager, "fieldsV1": fields})
        self.metadata["generation"] += 1
        self._reconcile()

    @property
    def image(self) -> str:
        return str(self.spec["template"]["spec"]["containers"][0]["image"])

    @property
    def running(self) -> dict[str, int]:
        """The number of pods of each image."""
        return {image: len(pods) for image, pods in self._started.items() if pods}

    def serve(self, path: str, content_type: str = "") -> int:
        """Send a request to the next ready pod, as Traefik does. Log and return the status."""
        with self._lock:
            ready = [(image, n) for image in self._started for n in self._ready(image)]
            self._turn += 1
            image, number = ready[self._turn % len(ready)]
            if image == "hangs":
                self.hanging += 1
                return 524
            fails = image.startswith("answers-") and urlsplit(path).path == PATH
            status = int(image.split("-")[1]) if fails else 200
            entry = {
                "StartUTC": self._time(self.clock),
                "Duration": 10**6,
                "ServiceAddr": f"10.42.0.{number}:8000",
                "RequestPath": path,
                "request_Content-Type": content_type,
                "DownstreamStatus": status,
            }
            self._access_log.append((self.clock, json.dumps(entry)))
            return status

    def _sleep(self, seconds: float) -> None:
        assert self.clock < _MAX_SECONDS, "this wait would never end"
        before = int(self.clock)
        super()._sleep(seconds)
        self._reconcile()
        for path in self.requested_paths * (int(self.clock) - before):
            self.serve(path)

    # The controllers

    def _reconcile(self) -> None:
        replicas = self.spec["replicas"]
        self._started.setdefault(self.image, {})
        if not self.spec.get("paused"):
            self._adopt_template()
            own = self.running.get(self.image, 0)
            room = replicas + 1 - sum(self.running.values())
            self._scale(self.image, min(replicas, own + room))
        for image in self.running.keys() - {self.image}:
            if not self.spec.get("paused"):
                spare = max(sum(map(self._available, self._started)) - replicas, 0)
                self._scale(image, max(self._available(image) - spare, 0))
            elif self._available(self.image) == replicas:
                self._scale(image, 0)

    def _adopt_template(self) -> None:
        """Create the template's ReplicaSet or reuse an old one, and give it the next revision."""
        if list(self._replica_sets)[-1:] == [self.image]:
            return
        about = self._metadata(f"api-{self.image}", self.image)
        template = self.spec["template"] | {"metadata": {"labels": about["labels"]}}
        new = {"metadata": about, "spec": {"template": template}}
        replica_set = self._replica_sets.pop(self.image, new)
        revision = str(self.metadata["generation"])
        replica_set["metadata"]["annotations"] = {"deployment.kubernetes.io/revision": revision}
        replica_set["spec"]["minReadySeconds"] = self.spec["minReadySeconds"]
        self._replica_sets[self.image] = replica_set

    def _scale(self, image: str, replicas: int) -> None:
        pods = self._started[image]
        while len(pods) > replicas:
            pods.popitem()
        while len(pods) < replicas:
            pods[next(self._numbers)] = self.clock

    def _ready(self, image: str, seconds: float = 0) -> list[int]:
        if image in ("crashes", "never-ready"):
            return []
        latest = self.clock - _START_SECONDS - seconds
        return [number for number, started in self._started[image].items() if started <= latest]

    def _available(self, image: str) -> int:
        return len(self._ready(image, self.spec["minReadySeconds"]))

    # The API server

    def _response_for(self, own: Response, method: str, where: str, body: Any) -> Response:
        url = urlsplit(where)
        query = dict(parse_qsl(url.query))
        *_, kind, name = url.path.split("/")
        if name == "log":
            return Response(200, self._log(kind, query))
        if method == "PATCH":
            self._patch(kind, name, query["fieldManager"], body)
        else:
            assert method == "GET"
        self._publish()
        return super()._response_for(own, "GET", where, None)

    def _log(self, name: str, query: dict[str, str]) -> str:
        if name != "traefik":
            return f"{self._time(0)} {LOG}"
        since = self.clock - int(query["sinceSeconds"])
        return "\n".join(line for at, line in self._access_log if at >= since)

    def _patch(self, kind: str, name: str, manager: str, body: Any) -> None:
        if kind == "replicasets":
            self._scale(name.removeprefix("api-"), body["spec"]["replicas"])
        elif isinstance(body, dict):
            self.change(manager, **body["spec"])
        else:  # a JSON patch
            values = {operation["path"]: operation["value"] for operation in body}
            self.metadata["annotations"] = values.pop("/metadata/annotations")
            assert "pod-template-hash" not in values["/spec/template"]["metadata"]["labels"]
            self.change(manager, **{key.removeprefix("/spec/"): values[key] for key in values})

    def _publish(self) -> None:
        # A Deployment that reuses a ReplicaSet keeps the condition of its last finished rollout.
        stale = {"type": "Progressing", "status": "True", "reason": "NewReplicaSetAvailable"}
        status = {
            "observedGeneration": self.metadata["generation"],
            "conditions": [stale],
            "replicas": sum(self.running.values()),
            "updatedReplicas": self.running.get(self.image, 0),
            "availableReplicas": sum(map(self._available, self._started)),
        }
        deployment = {"metadata": self.metadata, "spec": self.spec, "status": status}
        self.others = {"deployments/api": deployment}
        traefik = pod("traefik", "honeydue-1", "DaemonSet", **{NAME: "traefik"})
        traefik["metadata"] |= {"namespace": SYSTEM, "creationTimestamp": self._time(-600)}
        self.pods = [traefik]
        for image, replica_set in self._replica_sets.items():
            replica_set["spec"]["replicas"] = len(self._started[image])
            replica_set["status"] = {"readyReplicas": len(self._ready(image))}
            self.others[f"replicasets/api-{image}"] = replica_set
            self.pods += self._pods_of(image)
        for number in range(self.evicted):
            evicted = self._metadata(f"evicted-{number}", next(iter(self._started)))
            self.pods.append(
                {"metadata": evicted, "spec": {"nodeName": ""}, "status": {"phase": "Failed"}}
            )
        for number in self._started.get("never-ready", ()):
            about = {"involvedObject": {"name": f"api-{number}"}, "lastTimestamp": self._time(0)}
            self.others[f"events/{number}"] = about | {"reason": "Unhealthy", "message": PROBE}

    def _listed_pods(self, query: dict[str, list[str]]) -> Response:
        if query:
            return super()._listed_pods(query)
        own = [item for item in self.pods if item["metadata"]["namespace"] == NAMESPACE]
        return Response(200, json.dumps({"items": own}))

    def _pods_of(self, image: str) -> Iterator[Manifest]:
        for number, started in self._started[image].items():
            ready = {"type": "Ready", "status": str(number in self._ready(image))}
            ready["lastTransitionTime"] = self._time(started + _START_SECONDS)
            status = crash(2, 1)["status"] if image == "crashes" else {"phase": "Running"}
            about = self._metadata(f"api-{number}", image)
            yield {
                "metadata": about | {"creationTimestamp": self._time(started)},
                "spec": {"nodeName": "honeydue-1", "containers": [{"name": "api", "image": image}]},
                "status": status | {"podIP": f"10.42.0.{number}", "conditions": [ready]},
            }

    def _metadata(self, name: str, image: str = "") -> Manifest:
        labels = {NAME: "api", "pod-template-hash": image} if image else {NAME: "api"}
        about = {"name": name, "uid": name, "namespace": NAMESPACE, "labels": labels}
        return about | {"creationTimestamp": self._time(self.clock)}

    def _time(self, clock: float) -> str:
        return f"{self._epoch + timedelta(seconds=clock):%Y-%m-%dT%H:%M:%SZ}"
