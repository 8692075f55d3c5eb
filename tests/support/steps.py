"""Fake the release steps that run outside Pulumi, and record their order."""

from __future__ import annotations

from typing import Any

import pytest
from lightkube.resources.apps_v1 import Deployment

from honeydue.diagnostics.traffic import AccessLog
from honeydue.errors import OpsError
from tests.support.fake_cluster import typed


class Steps:
    """Fake release steps. The step named by `failing` raises an error."""

    def __init__(self, failing: str = "") -> None:
        self.done: list[str] = []
        self._failing = failing

    def note(self, step: str) -> list[Any]:
        if step == self._failing:
            raise OpsError(f"{step} has failed")
        self.done.append(step)
        return []

    def _back_up(self) -> str:
        self.note("backup")
        return "1234abcd"

    def _observe(self) -> str:
        self.note("observation")
        return ""

    def _roll_out(self, name: str) -> Deployment:
        self.note(f"{name} is ready")
        return typed(Deployment, {})

    def install(self, monkeypatch: pytest.MonkeyPatch) -> None:
        replacements = {
            "application.database_runs.back_up": lambda *_: self._back_up(),
            "application.pre_deploy.run": lambda _, job, __: self.note(job.name),
            "application.rollout.wait": lambda _, name, *__: self._roll_out(name),
            "application.rollout.observed": lambda *_: typed(Deployment, {}),
            "application.rollout.start_all_pods": lambda *_: self.note("all pods at once"),
            "release.verification.smoke_test.judge": lambda *_: self.note("smoke test"),
            "release.drift.revert.workloads": lambda _: [],
            "release.verification.observation.Verification._replaces_serving_pods": lambda *_: True,
            "release.verification.canary.Canary.run": lambda canary: self.note(
                f"canary of {canary.service.name}"
            ),
            "diagnostics.traffic.read": lambda *_: AccessLog(self.note("baseline"), True),
            "release.verification.observation.Verification.finish": lambda *_: self._observe(),
            "release.run.old_workloads.stop_predecessors": lambda _, service, *__: self.note(
                f"room for {service.name}"
            ),
            "release.run.old_workloads.retire": lambda *_: self.note("retirement"),
            "release.run.pruning.prune_cluster": lambda *_: self.note("pruning"),
        }
        for name, replacement in replacements.items():
            monkeypatch.setattr(f"honeydue.{name}", replacement)
        for name in (
            "application.rollout.require_replaceable",
            "clients.kubernetes.jobs.wait_for_pre_deploy",
            "release.verification.canary.abort",
            "release.verification.observation.Verification._template",
            "release.verification.evidence.save",
            "release.verification.observation.Verification.start",
            "release.verification.smoke_test.run",
            "release.verification.smoke_test.sample_twice",
            "release.run.old_workloads.predecessors",
        ):
            monkeypatch.setattr(f"honeydue.{name}", lambda *_, **__: [])
