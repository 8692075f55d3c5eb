"""Check invariants 15, 35 and 39 for generated sequences of commands that contain a switch."""

from __future__ import annotations

import re
from contextlib import suppress
from itertools import product
from typing import Final

import pytest

from tests.support import sampling
from tests.support.fake_production import FakeProduction
from tests.support.fake_switch import GOOD, SWITCH, Damaged, Killed

pytestmark = [pytest.mark.gate, pytest.mark.sampled]

ABORT: Final = "database switch --abort --yes"
SECOND: Final = f"database switch second --to {GOOD} --yes"
ENDING: Final = "deploy aaaaaaa --allow-danger"
EVENTS: Final = {
    # The command, and the event at which it is killed, or how its rollout ends.
    "a switch killed while it stops": (SWITCH, "scale"),
    "a switch killed after its rename": (SWITCH, "rename"),
    "a switch killed in its rollback": (SWITCH, "is killed"),
    "a switch that fails": (SWITCH, "fails"),
    "a switch": (SWITCH, ""),
    "a second switch killed while it stops": (SECOND, "scale"),
    "a second switch killed after its rename": (SECOND, "rename"),
    "a second switch": (SECOND, ""),
    "a stop for the vendor": (f"database switch --to {GOOD} --yes", ""),
    "an abort": (ABORT, ""),
    "the last resort": ("database switch --force-end --allow-danger --yes", ""),
    "its deploy": (f"{ENDING} --yes", ""),
    "its deploy, which fails": (f"{ENDING} --yes", "fails"),
    "a deploy of the bad commit": ("deploy bbbbbbb --yes", ""),
    "a rollback": ("rollback --yes", ""),
    "a rollback to the bad commit": ("rollback 3 --yes", ""),
    "a repair": ("repair --yes", ""),
    "a rebuild": ("rebuild --yes", ""),
}
SEQUENCES: Final = list(product(list(EVENTS)[:4], EVENTS, EVENTS))


def happen(prod: FakeProduction, damaged: Damaged, command: str, accident: str) -> None:
    def watch(event: str) -> None:
        if event == accident:
            damaged.on_event = lambda _: None
            raise Killed

    damaged.on_event, known = watch, len(damaged.program.history.revisions)
    damaged.program.ends.clear()
    if accident == "fails":
        damaged.program.ends["aaaaaaa"] = "fails"
    elif accident == "is killed":
        damaged.program.ends["aaaaaaa"] = "is killed"
    was_switching, starts = damaged.program.history.switch, damaged.events.count("deploy")
    with suppress(Killed):
        prod.ops(command, piped=["yes"])

    if damaged.events.count("deploy") > starts:
        may_end_it = command.startswith(("database switch", ENDING))
        assert may_end_it or not was_switching, "15"
        if damaged.server.contents["app"] != "damaged":
            since_the_rename = damaged.events[::-1][: damaged.events[::-1].index("rename")]
            assert "flush" in since_the_rename, "Redis refers to other data"
            commits = {run.commit for run in damaged.program.history.revisions[known:]}
            assert commits <= {"aaaaaaa"}, "39"


@pytest.mark.parametrize("names", sampling.cases(SEQUENCES, 12), ids=", ".join)
def test_no_later_code_starts_on_restored_data_and_the_advice_finishes_the_switch(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch, names: tuple[str, ...]
) -> None:
    monkeypatch.chdir(prod.folder)
    damaged = Damaged(prod)
    damaged.server.contents["second"] = "second"
    for name in names:
        happen(prod, damaged, *EVENTS[name])

    for _ in range(2):  # A restore at the vendor takes two runs.
        if damaged.program.history.switch:
            advised = re.findall("ops (.*)", prod.findings()[0]["fix"])[0]
            happen(prod, damaged, f"{advised} --yes", "")
    assert not damaged.program.history.switch, "35"
    assert {"damaged", "restored", "second"} <= set(damaged.server.contents.values())
