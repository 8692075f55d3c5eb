"""K3s's chart job, against a cluster that is a plain table; no time passes."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from typing import Any, cast
from unittest import mock

import pulumi
import pytest

from honeydue.clients import waiting
from honeydue.clients.cluster import Cluster
from honeydue.clients.kubernetes import Answer
from honeydue.kubernetes import chart_job

WORDS = "UPGRADE FAILED: requests must be less than or equal to memory limit of 256Mi"


@dataclass
class FakeApi:
    """`said`: what the API server answers, by path. `later`: what it answers after 20 seconds."""

    answers: dict[str, Any]
    later: dict[str, Any] = field(default_factory=dict)
    clock: float = 0.0

    def ask(self, _method: str, path: str) -> Answer:
        answers = (self.answers | self.later if self.clock >= 20 else self.answers).get(path)
        text = answers if isinstance(answers, str) else json.dumps(answers)
        return Answer(200 if answers else 404, text)

    def sleep(self, seconds: float) -> None:
        self.clock += seconds

    def wait(self, values: str) -> None:
        with mock.patch.multiple(waiting, sleep=self.sleep, monotonic=lambda: self.clock):
            chart_job.wait_for_values(cast("Cluster", self), values, 180, waiting.no_report)


def daemon_set(values: str, *, updated: int = 3) -> Any:
    status = {"observedGeneration": 2, "numberReady": 3, "desiredNumberScheduled": 3}
    metadata = {"generation": 2, "annotations": {"honeydue/values": values}}
    return {"metadata": metadata, "status": {**status, "updatedNumberScheduled": updated}}


def test_refused_chart_value_fails_with_the_chart_jobs_message() -> None:
    created = {"old": "2026-12-22T10:00:00Z", "new": "2026-12-22T10:00:09Z"}
    pods = [{"metadata": {"name": k, "creationTimestamp": v}} for k, v in created.items()]
    log = f"{chart_job.SYSTEM}/pods/{{}}/log?tailLines=20"
    api = FakeApi(
        {
            chart_job.TRAEFIK: daemon_set("old"),
            chart_job.PODS: {"items": pods},
            log.format("old"): "Error: another one",
            log.format("new"): f"+ helm upgrade\nError: {WORDS}\n+ exit\n",
        }
    )
    with pytest.raises(pulumi.RunError, match=f"chart job says: {WORDS}\n  fix: correct"):
        api.wait("new")


@pytest.mark.parametrize(("updated", "count"), [(3, 0), (1, 1)])
def test_new_settings_wait_for_the_maintenance_of_nodes_that_run(
    monkeypatch: pytest.MonkeyPatch, updated: int, count: int
) -> None:
    lines: list[str] = []
    monkeypatch.setattr(pulumi.log, "info", lines.append)
    new = {chart_job.TRAEFIK: daemon_set("new", updated=updated)}
    api = FakeApi({chart_job.TRAEFIK: daemon_set("old")}, new)
    api.wait("new")
    assert 20 <= api.clock < 25
    assert len([line for line in lines if "ops nodes upgrade" in line]) == count
