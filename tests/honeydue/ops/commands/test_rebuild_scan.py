"""The scan of the images that `ops rebuild` has to build again."""

from __future__ import annotations

import os
import shutil

import pytest

from honeydue.config.operation import NO_SCAN, Rebuild
from honeydue.release.history.store import read_history
from tests.support import sample
from tests.support.fake_production import FakeProduction
from tests.support.program import rerun, run
from tests.support.workspace import Workspace


@pytest.fixture
def lost_image(prod: FakeProduction, workspace: Workspace, monkeypatch: pytest.MonkeyPatch) -> None:
    prod.deploy(workspace.release)
    prod.edit({"honeydue:release": workspace.release, "honeydue:app.path": str(workspace.app)})
    shutil.rmtree(prod.registry / "honeydue-api")
    workspace.prepare()
    monkeypatch.setenv("PATH", str(workspace.folder / "bin"), prepend=os.pathsep)
    monkeypatch.setenv("BUILDX_BUILDER", "test")
    monkeypatch.setattr("tempfile.tempdir", str(workspace.folder))


@pytest.mark.usefixtures("lost_image")
@pytest.mark.parametrize("scan", ["passes", "finds something", "is skipped", "cannot run"])
def test_the_program_learns_whether_the_new_image_was_scanned(
    prod: FakeProduction, workspace: Workspace, monkeypatch: pytest.MonkeyPatch, scan: str
) -> None:
    if scan == "finds something":
        workspace.vulnerabilities = [("api", "CVE-2026-1", "5.9.0")]
    if scan == "is skipped":
        monkeypatch.setenv(NO_SCAN, "1")
    if scan == "cannot run":
        workspace.fails = {"trivy": (1, "failed to download vulnerability DB")}
    workspace.prepare()

    assert prod.ops("rebuild --yes") == 0

    assert any(call.startswith("trivy") for call in workspace.calls) == (scan != "is skipped")
    (update,) = prod.pulumi.updates
    assert isinstance(update.operation, Rebuild)
    built = list(update.config["honeydue:images"].values())
    assert list(update.operation.unscanned) == (
        built if scan in ("is skipped", "cannot run") else []
    )


@pytest.mark.usefixtures("vendors")
def test_the_history_records_the_unscanned_image(monkeypatch: pytest.MonkeyPatch) -> None:
    file = sample.settings().config
    monkeypatch.setattr("honeydue.release.preflight.prepare.all_config", lambda: file)
    first = run()
    digest = read_history(map(vars, first)).revisions[-1].images["worker"]
    rebuilt = rerun(monkeypatch, state=first, operation=Rebuild(unscanned=[digest]))
    assert read_history(map(vars, rebuilt)).revisions[-1].unscanned == ("worker",)
