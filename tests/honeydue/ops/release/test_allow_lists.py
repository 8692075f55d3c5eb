"""Test that a rollback asks before it admits an address that the operator has removed."""

from __future__ import annotations

from typing import Any, Final

import pytest

from honeydue.config.operation import Rebuild, Repair, Rollback
from honeydue.release.planning.dangers import DangerKind
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.releases import FIRST, after, edited

ANNA: Final = "198.51.100.1/32"
BEN: Final = "198.51.100.2/32"
OFFICE: Final = "198.51.100.0/24"


def allow(*addresses: str, **scope: str) -> dict[str, Any]:
    return {"ipAllowList": {"sourceRange": list(addresses)}, **scope}


def in_front_of_api(*middlewares: dict[str, Any]) -> dict[str, Any]:
    return {"services.api.middlewares": list(middlewares)}


WIDE: Final = in_front_of_api(allow(ANNA, BEN))
NARROW: Final = in_front_of_api(allow(ANNA)) | {"release": "bbbbbbb"}


def test_a_rollback_asks_and_offers_to_keep_todays_list(prod: FakeProduction) -> None:
    program = FakeProgram(prod)
    program.up(WIDE)
    program.up(NARROW)
    prod.refuses("rollback --yes", f"will admit {BEN} again")
    assert "--code-only" in prod.output

    assert prod.ops("rollback --code-only --yes") == 0
    assert program.running() == "aaaaaaa"
    assert program.running("services.api.middlewares") == [allow(ANNA)]


@pytest.mark.parametrize(
    ("earlier", "today", "readmitted"),
    [
        ([allow(BEN)], [allow(ANNA)], BEN),
        ([allow(OFFICE)], [allow(ANNA)], OFFICE),
        ([allow(ANNA, "2001:db8::/64")], [allow(ANNA)], "2001:db8::/64"),
        ([allow(OFFICE)], [allow(OFFICE), allow(ANNA, path="/metrics")], OFFICE),
        ([allow(ANNA, BEN, host="@")], [allow(ANNA, host="@")], BEN),
        ([allow(ANNA)], [allow(OFFICE)], None),
        ([allow(ANNA, BEN)], [allow(BEN, "198.51.100.1")], None),
        ([allow(OFFICE)], [allow("198.51.100.0/25", "198.51.100.128/25")], None),
        ([allow(OFFICE), allow(ANNA)], [allow(ANNA)], None),
        ([allow(ANNA)], [], None),
    ],
)
def test_only_an_address_that_is_rejected_today_is_a_danger(
    earlier: list[dict[str, Any]], today: list[dict[str, Any]], readmitted: str | None
) -> None:
    found = after(in_front_of_api(*earlier), in_front_of_api(*today)).plan_rollback().dangers
    assert [danger.kind for danger in found] == ([DangerKind.LOST_PROTECTION] if readmitted else [])
    assert all(f"admit {readmitted} again" in danger.text for danger in found)


def test_a_deploy_may_widen_the_list() -> None:
    assert not after(NARROW).plan(edited(FIRST, NARROW | WIDE)).dangers


def test_a_failed_deploy_that_has_narrowed_the_list_is_undone_without_consent() -> None:
    production, file = after(WIDE), edited(FIRST, NARROW)
    production = production.run(production.plan(file), "fails")
    assert not production.plan_rollback().dangers
    for operation in (Rollback(revision=1, is_automatic=True), Repair(), Rebuild()):
        assert not production.plan_for(operation, file).dangers


def test_only_the_operators_own_command_asks_again_about_an_unfinished_rollback() -> None:
    production, file = after(WIDE, NARROW), edited(FIRST, NARROW)
    production = production.run(production.plan_rollback(), "fails")
    assert production.plan_rollback().dangers
    for operation in (Rollback(revision=1, is_automatic=True), Repair(), Rebuild()):
        assert not production.plan_for(operation, file).dangers
