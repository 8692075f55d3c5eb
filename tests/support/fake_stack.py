"""A stack with a real settings file, a fake Pulumi engine and a fake cluster."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from honeydue.config import changes, operation
from honeydue.k3s import go_yaml
from honeydue.release.history.history import History, Origin
from honeydue.release.planning.plan import Plan
from honeydue.release.run.inputs import Request
from honeydue.release.run.inspection import Inspection
from ops.cluster.losses import Losses
from ops.cluster.observed import Observed
from ops.commands.deploy import deploy
from ops.pulumi.cli import Cli
from ops.pulumi.engine import Engine
from ops.pulumi.failures import UpdateError
from ops.pulumi.settings import StackSettings
from ops.pulumi.stack import Stack
from tests.support.fake_cluster import FakeCluster
from tests.support.releases import FIRST, LAPTOP, End, Production, edited


@dataclass
class Backend:
    """A fake backend. `ends` sets each commit's outcome; `meanwhile` runs during each update."""

    production: Production
    ends: dict[str, End] = field(default_factory=lambda: {"badbad0": "fails"})
    meanwhile: Callable[[], object] = lambda: None


class PlainSettings(StackSettings):
    """Stack settings that store secrets in plaintext."""

    def decrypted(self) -> dict[str, Any]:
        return self.written()

    def set(self, path: str, new: Any, **_: bool) -> None:
        super().set(path, new)


class FakeEngine(Engine):
    fake: Backend

    def version(self) -> str:
        return "3.226.0"

    def preview(self, *_: Any, **__: Any) -> list[Any]:
        return []

    def up(self, request: Request, **_: Any) -> None:
        production = self.fake.production
        settings = PlainSettings(self._cli)
        settings.file = self.settings_file
        plan = plan_of(
            production,
            mock.Mock(settings=settings, backend=self._backend),
            self._cli.folder,
            request,
        )
        self.changes.append("api")
        self.fake.meanwhile()
        end = self.fake.ends.get(plan.release.commit, "passes")
        self.fake.production = production.run(plan, end)
        if end.startswith(("fails", "times out")):
            raise UpdateError([("", "api: its new pod cannot start")])


def plan_of(production: Production, stack: Any, folder: Path, request: Request) -> Plan:
    """Return the plan that the program would make for the operation that `ops` has passed."""
    stack.name, stack.folder = "prod", folder
    wanted = request.operation or operation.Deploy()
    return Observed(production.history, Inspection(production.drifts)).plan(stack, wanted)


class FakeStack(Stack):
    def __init__(self, folder: Path) -> None:
        super().__init__("prod", folder)
        cli = Cli("prod", folder)
        state = {"secrets_providers": {"type": "passphrase", "state": {"salt": ""}}}
        self.backend = mock.Mock(state=lambda: {**state, "resources": []}, locked=lambda: None)
        self.settings = PlainSettings(cli)
        self.engine = engine = FakeEngine(cli, self.backend, self.settings.file, self.changes)
        self.fake = engine.fake = Backend(Production().run(Production().plan(FIRST)))
        self.api = FakeCluster()
        self.settings.file.write_text(go_yaml.dump({"config": FIRST}))

    def history(self) -> History:
        return self.fake.production.history

    def outputs(self) -> dict[str, Any]:
        return {"adminKubeconfig": ""}

    def connect(self) -> FakeCluster:
        return self.api

    def edit(self, edits: dict[str, Any]) -> None:
        self.settings.file.write_text(
            go_yaml.dump({"config": edited(self.settings.written(), edits)})
        )

    def release(self, commit: str, edits: dict[str, Any]) -> None:
        self.edit(edits)
        assert deploy(self, commit, yes=True, allow_danger=True) == 0

    def running(self, path: str = "release") -> Any:
        return changes.value(self.history().config, f"honeydue:{path}")

    def is_as_its_file(self) -> bool:
        return not self.fake.production.plan(self.settings.written()).deploys


def fake_stack(folder: Path, monkeypatch: pytest.MonkeyPatch) -> FakeStack:
    """Return a FakeStack, and fake what the commands would ask of vendors and of the cluster."""
    stack = FakeStack(folder)
    monkeypatch.setenv("XDG_STATE_HOME", str(folder))
    if "CLOUDFLARE_BASE_URL" not in os.environ:
        monkeypatch.setenv("CLOUDFLARE_BASE_URL", "http://127.0.0.1:1")
    monkeypatch.setenv("HONEYDUE_REGISTRY", "http://127.0.0.1:1")
    monkeypatch.setattr(Origin, "of", lambda _: LAPTOP)
    monkeypatch.setattr(Losses, "of", lambda _: Losses())
    monkeypatch.setattr("ops.commands.rollback.Cloudflare", mock.Mock())
    monkeypatch.setattr("ops.commands.repair.complete_state", lambda *_: None)
    monkeypatch.setattr("honeydue.release.verification.smoke_test.check_urls", lambda *_: [])
    monkeypatch.setattr(
        "honeydue.release.drift.detection.compare", lambda *_: stack.fake.production.drifts
    )
    return stack
