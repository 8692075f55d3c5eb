"""Test the commands on a stack that another version of the program has changed."""

from __future__ import annotations

import pytest

from honeydue import __version__
from tests.support.fake_production import FakeProduction, deployed
from tests.support.fake_program import FakeProgram


def applied_by(prod: FakeProduction, *versions: str) -> None:
    history = deployed("bbbbbbb", "aaaaaaa")
    revisions = [
        run.model_copy(update={"package": version})
        for run, version in zip(history.revisions, versions, strict=True)
    ]
    prod.set_history(history.model_copy(update={"revisions": revisions}))


@pytest.mark.parametrize("command", ["deploy ccccccc", "repair"])
@pytest.mark.parametrize("newer", ["10.0.0", "99.1.0rc1+1234abcd"])
def test_an_older_version_needs_consent(prod: FakeProduction, command: str, newer: str) -> None:
    applied_by(prod, "", newer)
    prod.refuses(f"{command} --yes", f"version {__version__} will replace the newer {newer}")
    assert "git pull --autostash && make setup" in prod.output.replace(f" -C {prod.folder}", "")
    assert prod.ops(f"{command} --yes --allow-danger") == 0


@pytest.mark.parametrize("last", ["", "4.10.0", __version__, f"{__version__}+99999999"])
def test_only_the_last_deploy_counts(prod: FakeProduction, last: str) -> None:
    applied_by(prod, "99.0.0", last)
    assert prod.ops("deploy ccccccc --yes") == 0


def test_a_rollback_needs_no_consent_and_gives_none(prod: FakeProduction) -> None:
    applied_by(prod, "", "99.0.0")
    program = FakeProgram(prod)
    assert prod.ops("rollback --yes") == 0
    assert program.history.revisions[-1].package == __version__
    prod.refuses("deploy ccccccc --yes", "the newer 99.0.0")


def test_an_upgrade_that_changes_no_setting_is_recorded(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = FakeProgram(prod)
    program.up({"release": "bbbbbbb"})
    with monkeypatch.context() as upgraded:
        upgraded.setattr("honeydue.local.installation.version", lambda: "99.0.0")
        upgraded.setattr("honeydue.release.planning.dangers.__version__", "99.0.0")
        for _ in range(2):
            assert prod.ops("deploy --settings-only --yes") == 0
    assert [run.package for run in program.history.revisions[2:]] == ["99.0.0"]
    prod.refuses("deploy --settings-only --yes", "will replace the newer 99.0.0")
