"""How the real `__main__.py` reacts to what it finds in the cluster."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Final

import pytest

from honeydue.clients.kubernetes import lock
from honeydue.clients.pulumi.state import ROOT
from honeydue.config.operation import Restore
from honeydue.errors import OpsError
from honeydue.release.drift.revert import workloads
from tests.support import sample
from tests.support.fake_cluster import FakeCluster
from tests.support.program import rerun, run
from tests.support.provider_outputs import vendor
from tests.support.recording import Recorded, Recording
from tests.support.sample import EVERYTHING, config, env
from tests.support.steps import Steps

pytestmark = [pytest.mark.gate, pytest.mark.usefixtures("vendors")]

SETTING: Final = env("EMAIL_PORT", "2525")
FIREWALL: Final = config("operator.sshCidrs", ["198.51.100.7/32"])


class Live(Steps):
    """Fake release steps, and a cluster whose api and worker are available."""

    def __init__(self) -> None:
        super().__init__()
        self._before = run(EVERYTHING)
        self.cluster = FakeCluster()
        for name in ("api", "worker"):
            self.cluster.others[f"deployments/{name}"] = {
                "metadata": {"name": name, "generation": 1},
                "status": {"availableReplicas": 1},
            }
        self.worker = self.cluster.others["deployments/worker"]

    def install(self, monkeypatch: pytest.MonkeyPatch) -> None:
        super().install(monkeypatch)
        release = "honeydue.release"
        monkeypatch.setattr(f"{release}.run.inspection.shared_client", lambda _: self.cluster)
        monkeypatch.setattr(f"{release}.drift.revert.workloads", lambda _: workloads(self.cluster))
        monkeypatch.setattr(f"{release}.drift.detection.compare", lambda *_: [])

    def up(
        self,
        monkeypatch: pytest.MonkeyPatch,
        *changes: sample.Change,
        operation: Restore | None = None,
    ) -> Recording:
        before = self._before
        root = replace(before.resources[0], type=ROOT, urn="", outputs=before.exports)

        def on_create(resource: Recorded) -> Mapping[str, Any]:
            self.done.append(resource.name)
            return vendor(resource)

        state = [root, *before]
        return rerun(
            monkeypatch,
            EVERYTHING,
            *changes,
            state=state,
            operation=operation,
            outputs=on_create,
            steps=self,
        )


def test_a_rollback_starts_all_pods_at_once_and_an_unavailable_service_waits_for_no_other(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    live = Live()
    live.worker["status"] = {}
    recording = live.up(monkeypatch, operation=Restore(action="rollback", revision=1))
    api = recording.named("workloads-api").urn
    assert api not in recording.closure(recording.named("workloads-worker"))
    assert api in recording.closure(recording.named("workloads-admin"))
    assert "all pods at once" in live.done


def test_a_worker_that_is_stopped_during_the_canary_stays_stopped(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    class Scaling(Live):
        def note(self, step: str) -> list[Any]:
            if step == "canary of api":
                self.worker["metadata"]["generation"] += 1
            return super().note(step)

    live = Scaling()
    with pytest.raises(OpsError, match="worker"):
        live.up(monkeypatch, SETTING)
    assert "api is ready" in live.done
    assert "workloads-worker" not in live.done


def test_no_resource_changes_while_another_command_holds_the_lock(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    live = Live()
    holder = {"title": "nodes upgrade", "user": "anna", "machine": "another one", "process": 1}
    live.cluster.others[f"configmaps/{lock.NAME}"] = {
        "metadata": {"creationTimestamp": datetime.now(UTC).isoformat()},
        "data": {"by": json.dumps(holder)},
    }
    with pytest.raises(OpsError, match="anna"):
        live.up(monkeypatch, FIREWALL)
    assert live.done == []
