"""A change of `dns.zone` says what it costs, and the advice leads out of one that has failed."""

from __future__ import annotations

from typing import Final

import pytest
from werkzeug.wrappers import Response

from tests.honeydue.ops.status import faults
from tests.support.fake_production import HOST, FakeProduction
from tests.support.fake_program import FakeProgram

OLD_ZONE: Final = "myhoneydue.com"
NEW_ZONE: Final = "honeydue.app"
NEW_HOST: Final = f"api.{NEW_ZONE}"


@pytest.fixture
def program(prod: FakeProduction) -> FakeProgram:
    faults.set_up(prod)
    prod.network.apps[NEW_HOST] = Response("healthy")
    return FakeProgram(prod)


def fail_to_change_the_zone(prod: FakeProduction, program: FakeProgram) -> None:
    program.edit({"dns.zone": NEW_ZONE})
    assert prod.ops("deploy badbad0 --yes --allow-danger")


@pytest.mark.parametrize(
    ("edits", "stops_at_once"),
    [
        ({"dns.zone": NEW_ZONE}, True),
        ({"services.api.hosts": ["other"], "dns.manageZone": False}, True),
        ({"services.api.hosts": ["other"]}, False),
    ],
)
def test_the_danger_says_whether_the_old_host_stops_at_once(
    program: FakeProgram, edits: dict[str, object], stops_at_once: bool
) -> None:
    program.edit(edits)
    (danger,) = program.plan_of_the_file().dangers
    assert danger.text.startswith(f"host {HOST} will be removed")
    assert ("at once" in danger.text) == stops_at_once


@pytest.mark.parametrize("zone", [OLD_ZONE, NEW_ZONE])
def test_after_a_failure_the_advice_runs_the_old_release_in_either_zone(
    prod: FakeProduction, program: FakeProgram, zone: str
) -> None:
    fail_to_change_the_zone(prod, program)
    ending = prod.output
    fix = prod.findings()[0]["fix"]
    for advice in (ending, fix):
        assert "set honeydue:dns back" in advice
        assert "ops repair" in advice
        assert "ops rollback" not in advice

    program.edit({"dns.zone": zone})
    assert prod.ops("repair --yes --allow-danger") == 0

    assert (program.running(), program.running("dns.zone")) == ("aaaaaaa", zone)
    assert prod.ops("status") == 0


def test_after_a_failure_a_lost_server_is_rebuilt_without_the_failed_release(
    prod: FakeProduction, program: FakeProgram
) -> None:
    fail_to_change_the_zone(prod, program)
    prod.lose("honeydue-2")
    assert prod.findings()[0]["fix"].endswith("ops rebuild")


def test_after_a_success_the_advice_rolls_back_only_the_code(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up({"dns.zone": NEW_ZONE, "release": "bbbbbbb"})
    faults.responds(NEW_HOST, 500)(prod)
    assert "ops rollback 1 --code-only" in prod.findings()[0]["fix"]
    prod.refuses("rollback 1 --yes", "ops rollback 1 --code-only")

    program.meanwhile = lambda: faults.responds(NEW_HOST, 200)(prod)
    assert prod.ops("rollback 1 --code-only --yes") == 0

    assert program.running() == "aaaaaaa"
    assert prod.ops("status") == 0
