"""Single decisions about a release."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

import pytest

from honeydue.config import messages, sides
from honeydue.config.settings import Settings
from honeydue.release.history import KEPT
from honeydue.release.summary import summarize
from tests.release.production import FIRST, PASSWORD, USERS, Production, edited

INFRASTRUCTURE: Final = {
    *("hcloudToken", "cloudflareToken", "docker:registryAuth", "registry", "app", "kubeconfigs"),
    *("protect", "move", "operator", "cluster", "k3s", "database.backups"),
    *("dns.zoneId", "dns.zone", "dns.ssl", "dns.clientLimit", "dns.adminEmails"),
}
DERIVED: Final = {"images"}


def after(*releases: dict[str, Any]) -> Production:
    production = Production()
    for edits in releases:
        production = production.run(production.plan(edited(FIRST, edits)))
    return production


def test_each_setting_belongs_to_the_release_or_to_the_infrastructure() -> None:
    """Add a new setting to OF_A_RELEASE if a rollback is to bring it back, and else above."""
    places = messages.fields(Settings)
    paths = [
        place for place in places if len(place) == (2 if place[0] in ("dns", "database") else 1)
    ]
    of_a_release = [path.removeprefix("honeydue:") for path in sides.OF_A_RELEASE]
    chosen = sorted([*of_a_release, *INFRASTRUCTURE, *DERIVED])
    assert sorted(".".join(map(str, path)) for path in paths) == chosen


def test_rollbacks_go_further_back_and_never_to_a_release_that_was_left() -> None:
    production = after({}, {"release": "bbbbbbb"}, {"release": "badbad0"})
    production = production.run(production.plan_rollback())
    production = production.run(production.plan(edited(FIRST, {"release": "ddddddd"})))
    for commit in ("bbbbbbb", "aaaaaaa"):
        plan = production.plan_rollback()
        assert plan.release.commit == commit
        assert production.run(plan, "fails").plan_rollback().release.commit == commit
        production = production.run(plan)
    assert production.plan_rollback("badbad0123").rollback_to == 3


def test_after_a_failed_or_unverified_release_a_rollback_takes_the_newest_record() -> None:
    production = after({}, {"release": "bbbbbbb"})
    plan = production.plan(edited(FIRST, {"release": "badbad0"}))
    assert production.run(plan, "fails").plan_rollback().rollback_to == 2
    assert production.run(plan, "was broken").plan_rollback().rollback_to == 2


def test_what_a_failed_release_has_broken_is_no_excuse_for_its_second_try() -> None:
    production = after({})
    bad = edited(FIRST, {"release": "badbad0"})
    assert production.plan(bad).failing_before(["url"]) == ["url"]
    production = production.run(production.plan(bad), "fails")
    assert production.plan(bad).failing_before(["url"]) == []


def test_only_the_newest_records_are_kept() -> None:
    records = after(*({"release": f"a{n:06}"} for n in range(KEPT + 2))).history.records
    assert [record.number for record in records] == [*range(KEPT + 2, 2, -1)]


@pytest.mark.parametrize(
    ("edits", "migrates", "backs_up"),
    [
        ({"services.api.replicas": 4}, False, False),
        ({"dns.clientLimit": 5}, False, False),
        ({"environment.EMAIL_PORT": "2525"}, True, False),
        ({"environment.POSTGRES_DB": "restored"}, True, True),
        ({"services.api.preDeploy": ["migrate", "up"]}, True, True),
        ({"release": "bbbbbbb", "services.api.preDeploy": None}, False, True),
    ],
)
def test_what_migrates_and_what_gets_a_backup(
    edits: dict[str, Any], migrates: bool, backs_up: bool
) -> None:
    plan = after({}).plan(edited(FIRST, edits))
    assert (bool(plan.migrations), plan.takes_a_backup) == (migrates, backs_up)
    assert not replace(plan, no_backup=True).takes_a_backup
    assert not replace(plan, no_migration=True).migrations


def test_old_code_with_a_newer_build_argument_and_a_newer_row_needs_no_build() -> None:
    newer = {"environment.NEXT_PUBLIC_NAME": "new", "services.web": {"build": {"target": "web"}}}
    production = after({}, {"release": "bbbbbbb", **newer})
    second, first = (record.release.images for record in production.history.records)
    assert production.plan_rollback(code_only=True).release.images == {
        **first,
        "web": second["web"],
    }


GUARD: Final = "services.admin.middlewares"
ALLOW: Final = [{"ipAllowList": {"sourceRange": ["198.51.100.0/24"]}}]


@pytest.mark.parametrize(
    ("old", "new", "dangers"),
    [
        ({GUARD: ALLOW}, {GUARD: PASSWORD}, ["admin.myhoneydue.com/ loses its allow list"]),
        (
            {GUARD: [{**PASSWORD[0], "path": "/x"}]},
            {},
            ["admin.myhoneydue.com/x loses its password"],
        ),
        ({GUARD: [{**PASSWORD[0], "path": "/x"}]}, {GUARD: PASSWORD}, []),
        ({}, {"environment.POSTGRES_USER": "another"}, []),
        ({}, {"environment.POSTGRES_DB": "another"}, ["the application gets another database"]),
    ],
)
def test_dangers(old: dict[str, Any], new: dict[str, Any], dangers: list[str]) -> None:
    users = {"secrets.USERS": USERS}
    assert summarize(after(users | old).plan(edited(FIRST, users | new))).dangers == dangers
