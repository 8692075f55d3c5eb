"""The observation and the evidence, on a simulated clock. tests/e2e uses a cluster."""

from __future__ import annotations

import copy
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from lightkube.resources.apps_v1 import Deployment, ReplicaSet
from lightkube.resources.core_v1 import Pod, Secret

from honeydue.clients.traffic import AccessLog
from honeydue.clients.waiting import no_report
from honeydue.errors import OpsError
from honeydue.health import Request
from honeydue.kubernetes.manifests import encoded, labels
from honeydue.release.verification.observation import Verification
from tests.support.fake_cluster import typed
from tests.support.releases import FIRST, after, edited


@dataclass
class World:
    """A cluster in which every service has the same one pod, and its clock."""

    now: float = 1
    image: str = "new"
    is_ready: bool = True
    is_failing: bool = False
    has_a_log: bool = True
    container: dict[str, Any] = field(default_factory=lambda: {"state": {"running": {}}})
    after_half_a_minute: dict[str, Any] = field(default_factory=dict)

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds
        if self.now > 30:
            vars(self).update(self.after_half_a_minute)

    def get(self, kind: Any, _: str = "") -> Any:
        spec = {"containers": [{"name": "api", "image": self.image}]}
        about = {
            "name": "api-1",
            "labels": labels("api"),
            "creationTimestamp": "2026-01-01T00:00:00Z",
        }
        status = {
            "podIP": "10.42.0.1",
            "conditions": [{"type": "Ready", "status": str(self.is_ready)}],
            "containerStatuses": [{"name": "api", "restartCount": 0, **self.container}],
        }
        fields: Any = {
            Pod: {"spec": spec, "status": status},
            Secret: {"data": {"KEY": encoded("planted-secret")}},
        }.get(kind, {"spec": {"template": {"spec": spec}}})
        return typed(kind, copy.deepcopy({"metadata": about, **fields}))

    def all(self, kind: Any, **_: object) -> list[Any]:
        return [self.get(kind)] if kind in (Pod, Secret, Deployment, ReplicaSet) else []

    def log(self, *_: object, **__: object) -> str:
        return "2026-12-30T03:00:00Z cannot log in with planted-secret"

    def access_log(self, *_: object) -> AccessLog:
        request = Request(
            datetime.now(UTC), "10.42.0.1", 0, self.is_failing, path="/planted-secret"
        )
        return AccessLog([request] * 50 * self.has_a_log, self.has_a_log)


Start = Callable[[World], Verification]


@pytest.fixture
def start(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Start:
    def started(world: Any) -> Verification:
        monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
        monkeypatch.setattr("honeydue.release.verification.observation.time", world)
        monkeypatch.setattr("honeydue.clients.traffic.read", world.access_log)
        monkeypatch.setattr("honeydue.application.rollout.wait", mock.Mock())
        verification = Verification(world, after({}).plan(edited(FIRST, {"release": "bbbbbbb"})))
        verification.start(no_report)
        return verification

    return started


@pytest.mark.parametrize(
    ("has_a_log", "result"), [(True, "0 errors in 50 requests"), (False, "not every access log")]
)
def test_services_are_observed_concurrently(start: Start, has_a_log: bool, result: str) -> None:
    verification = start(world := World(has_a_log=has_a_log))
    for name in ("api", "worker"):
        verification.roll_out(name, no_report)
    api, worker, _ = verification.finish(no_report).split("; ")
    assert result in api
    assert (worker, world.now) == ("worker: no restarts", 61)


@pytest.mark.parametrize(
    ("fault", "error"),
    [
        ({"container": {"state": {"terminated": {"exitCode": 137, "reason": "OOMKilled"}}}}, "OOM"),
        ({"is_ready": False}, "no longer ready"),
        ({"is_failing": True}, "errors have risen to 50 errors in 50 requests"),
        ({"image": "restored by kubectl rollout undo"}, "changed manually"),
    ],
)
def test_a_fault_fails_the_release_and_no_secret_is_shown_or_saved(
    start: Start, fault: dict[str, Any], error: str
) -> None:
    verification = start(World(after_half_a_minute=fault))
    verification.roll_out("api", no_report)
    with pytest.raises(OpsError, match=error) as failure:
        verification.finish(no_report)
    file = verification.save_evidence(failure.value.what)
    assert file
    assert error in file.read_text()
    assert "cannot log in with [secret]" in file.read_text()
    assert "planted" not in file.read_text() + str(failure.value)


def test_a_migration_is_observed_on_services_that_keep_their_pods(start: Start) -> None:
    with pytest.raises(OpsError, match="api: errors have risen"):
        start(World(after_half_a_minute={"is_failing": True})).finish(no_report)
