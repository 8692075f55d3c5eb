"""Test which code `ops database restore` offers for a backup."""

from __future__ import annotations

from dataclasses import replace
from datetime import datetime
from typing import Any

import pytest

from honeydue.release.history.history import History
from honeydue.release.history.switch import Switch
from ops.database.evidence import choices, show_how_to_switch
from ops.vendors.backups import ResticSnapshot
from tests.support.releases import FIRST, End, Production, after, edited

BAD = {"release": "bbbbbbb"}
RESTORED = {"environment.POSTGRES_DB": "restored"}


def then(before: Production, edits: dict[str, Any], end: End = "passes", **how: Any) -> Production:
    return before.run(before.plan(edited(FIRST, edits), **how), end)


def switched() -> Production:
    return then(after({}, BAD), RESTORED, action="switch", code_of=1, no_backup=True)


def timed(production: Production) -> History:
    """Let revision N run from N:00 to N:10."""
    revisions = [
        run.model_copy(update={"time": at(f"{run.number}:00"), "ended": at(f"{run.number}:10")})
        for run in production.history.revisions
    ]
    return production.history.model_copy(update={"revisions": revisions})


def at(time: str) -> str:
    return f"2026-12-27T0{time}:00+00:00"


def backup(time: str, id_: str = "nightly") -> ResticSnapshot:
    return ResticSnapshot(id_, datetime.fromisoformat(at(time)), "", "")


def offered(production: Production, time: str, id_: str = "nightly") -> dict[int, bool]:
    return {run.number: has_run for run, has_run in choices(timed(production), backup(time, id_))}


def test_the_code_is_certain_only_if_no_other_release_had_started_on_that_database() -> None:
    assert offered(after({}, BAD), "1:30") == {1: True}
    assert offered(after({}, BAD), "2:05", "backup2") == {1: True}
    assert offered(after({}, BAD), "2:05") == {1: True, 2: False}
    assert offered(after({}, BAD), "2:30") == {2: True}
    assert offered(after({}, BAD), "0:30") == {1: False}

    failed = then(after({}), BAD, "fails")
    assert offered(then(failed, BAD), "3:05", "backup3") == {1: True, 2: False}
    assert offered(failed.run(failed.plan_rollback()), "3:30") == {3: True, 2: False}

    assert offered(switched(), "3:30") == {3: True}
    assert offered(after({}, BAD, RESTORED), "3:05", "backup3") == {2: False}


def test_a_backup_that_names_an_abandoned_database_gets_the_code_that_ran_there() -> None:
    history = timed(switched())
    of_the_old = replace(backup("3:30"), database=history.revision(2).database)
    assert [(run.number, has_run) for run, has_run in choices(history, of_the_old)] == [(2, True)]


def test_abandoned_code_is_never_offered(capsys: pytest.CaptureFixture[str]) -> None:
    show_how_to_switch(timed(switched()), backup("2:30"), Switch(name="copy", code="REVISION"))
    output = capsys.readouterr().out
    assert "switch copy REVISION" in output
    assert "switch copy 2" not in output


def test_a_switch_abandons_a_newer_third_party_image_too() -> None:
    old, new = ({"services.news": {"image": f"news@sha256:{n * 64}"}} for n in "12")
    history = then(after(old, new), old | RESTORED, action="switch", code_of=1).history
    assert list(history.abandoned) == [new["services.news"]["image"]]
