"""The invariants of releases (docs/decisions.md), after every sequence of operations.

The expectations come from the test's own diary, and not from the history under test. The sixth
invariant is about `ops`, and is in tests/ops/test_deploy.py.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final

import hypothesis
import pytest
from hypothesis import strategies

from honeydue.config import changes, sides
from honeydue.config.changes import Config
from honeydue.errors import OpsError
from honeydue.release.plan import Plan
from honeydue.release.summary import summarize
from tests.release.production import FIRST, PASSWORD, USERS, End, Production, edited

SECRET: Final = "database.password"
DATABASE: Final = "database.name"
GUARD: Final = "services.api.middlewares"
HOSTS: Final = "services.api.hosts"
BACKUPS: Final = "database.backups"
RELEASE: Final = ("release", SECRET, DATABASE, GUARD, HOSTS, "environment.COLOR")
INFRASTRUCTURE: Final = (BACKUPS, "dns.clientLimit")
API: Final = {"build": {}, "port": 80, "hosts": ["api"], "secrets": "all", "preDeploy": ["migrate"]}
SMALL: Final = edited(
    FIRST,
    {
        "services": {"api": API},
        "environment": {},
        "secrets": {"USERS": USERS},
        "database.host": "db.vendor.net",
        "database.user": "app",
        DATABASE: "first",
        SECRET: "hunter-first",
    },
)


def values(config: Config, paths: tuple[str, ...] = RELEASE) -> dict[str, Any]:
    return {path: changes.value(config, f"honeydue:{path}") for path in paths}


@dataclass(frozen=True)
class World:
    production: Production
    file: Config
    passed: tuple[dict[str, Any], ...]
    """The releases that have passed, oldest first."""
    running: dict[str, Any]
    infrastructure: dict[str, Any]
    commits: tuple[str, ...]
    """Of each run, failed ones too."""


def first_world() -> World:
    production = Production().run(Production().plan(SMALL))
    first = values(SMALL)
    return World(production, SMALL, (first,), first, values(SMALL, INFRASTRUCTURE), ("aaaaaaa",))


def run(world: World, plan: Plan, end: End) -> World:
    wanted = values(plan.settings.config)
    check_summary(world, plan)
    check_migration(world, plan)
    is_recorded = end == "passes" and wanted != world.passed[-1]
    after = replace(
        world,
        production=world.production.run(plan, end),
        passed=(*world.passed, wanted) if is_recorded else world.passed,
        running=world.running if end == "fails" else wanted,
        infrastructure=values(plan.settings.config, INFRASTRUCTURE),
        commits=(*world.commits, wanted["release"]),
    )
    records = after.production.history.records[::-1]
    recorded = [(record.number, values(record.release.settings)) for record in records]
    assert recorded == [*enumerate(after.passed, 1)], "1: the records are what has passed"
    if end != "fails":
        again = after.production.plan(after.file)
        assert not any([again.is_an_attempt, again.migrations, again.restarts]), (
            "7: nothing is left"
        )
    return after


def check_summary(world: World, plan: Plan) -> None:
    summary = summarize(plan)
    old = world.running | world.infrastructure
    new = values(plan.settings.config, RELEASE + INFRASTRUCTURE)
    text = str([line for line in summary.lines if line[0] in ("commit", "setting", "secret")])
    for path in old:
        name = "commit" if path == "release" else path
        assert (name in text) == (old[path] != new[path]), "4: each change is named"
    assert "hunter" not in repr(summary)
    assert "sample-" not in repr(summary)
    dangers = {
        "had before": new[SECRET] != old[SECRET]
        and any(r[SECRET] == new[SECRET] for r in world.passed),
        "another database": new[DATABASE] != old[DATABASE],
        "loses its password": old[GUARD] and not new[GUARD],
        "goes": new[HOSTS] != old[HOSTS],
        "backups": old[BACKUPS] and not new[BACKUPS],
    }
    for words, is_so in dangers.items():
        assert (words in str(summary.dangers)) == bool(is_so), "3: each danger is announced"


def check_migration(world: World, plan: Plan) -> None:
    commit = str(plan.settings.release)
    if commit not in world.commits:
        assert plan.migrations
        assert plan.takes_a_backup == bool(plan.settings.database.backups), (
            "5: a backup comes first"
        )
    elif commit == world.commits[0] and len({*world.commits}) > 1:
        assert not plan.migrations, "an image that has come back does not migrate"


def up(world: World, *paths: str, end: End = "passes") -> World:
    step = len(world.commits)
    new = {
        "release": f"b{step:06}",
        SECRET: f"hunter-{step}-new",
        DATABASE: f"restored_{step}",
        GUARD: None if values(world.file)[GUARD] else PASSWORD,
        HOSTS: [f"api{step}"],
        BACKUPS: None,
        "environment.COLOR": f"color-{step}",
        "dns.clientLimit": step,
    }
    world = replace(world, file=edited(world.file, {path: new[path] for path in paths}))
    return run(world, world.production.plan(world.file), end)


def roll_back(
    world: World, wanted: str | None = None, *, code_only: bool = False, end: End = "passes"
) -> World:
    try:
        plan = world.production.plan_rollback(wanted, code_only=code_only)
    except OpsError as error:
        if "no release before release 1" not in error.what:
            raise
        return world
    assert plan.rollback_to
    target = world.passed[plan.rollback_to - 1]
    expected = {**world.running, "release": target["release"]} if code_only else target
    assert values(plan.settings.config) == expected, "2: it applies what has run together"
    assert values(plan.settings.config, INFRASTRUCTURE) == world.infrastructure
    assert plan.release.images["api"].startswith("sha256:"), "2: it builds nothing"
    assert not plan.migrations, "2: it migrates nothing"
    if end != "fails":
        world = replace(world, file=sides.with_release(world.file, plan.release.settings))
    return run(world, plan, end)


OPERATIONS: Final[dict[str, Callable[[World], World]]] = {
    "a commit with another route": lambda world: up(world, "release", GUARD, HOSTS),
    "a restore and a rotation": lambda world: up(world, DATABASE, SECRET),
    "a commit that fails": lambda world: up(world, "release", "dns.clientLimit", end="fails"),
    "a stale file": lambda world: up(replace(world, file=SMALL), BACKUPS),
    "a rollback": roll_back,
    "a rollback of the code": partial(roll_back, code_only=True),
    "a rollback that is killed": partial(roll_back, end="fails"),
}
MORE: Final[dict[str, Callable[[World], World]]] = OPERATIONS | {
    "the same again": up,
    "a commit": lambda world: up(world, "release"),
    "a variable": lambda world: up(world, "environment.COLOR"),
    "a rotation that fails": lambda world: up(world, SECRET, end="fails"),
    "a commit while a URL is broken": lambda world: up(world, "release", end="was broken"),
    "a rollback while a URL is broken": partial(roll_back, end="was broken"),
    "a rollback to the first": partial(roll_back, wanted="1"),
}


@pytest.mark.parametrize("first", OPERATIONS)
def test_the_invariants_hold_for_every_sequence_of_up_to_four_operations(first: str) -> None:
    def go_on(world: World, name: str, left: int) -> None:
        try:
            after = OPERATIONS[name](world)
            for following in OPERATIONS if left else ():
                go_on(after, following, left - 1)
        except AssertionError as error:
            error.add_note(f"after: {name}")
            raise

    go_on(first_world(), first, 3)


@hypothesis.given(strategies.lists(strategies.sampled_from([*MORE]), min_size=5, max_size=20))
@hypothesis.settings(
    deadline=None, derandomize=True, database=None, suppress_health_check=[*hypothesis.HealthCheck]
)
def test_the_invariants_hold_for_longer_sequences(names: list[str]) -> None:
    world = first_world()
    for name in names:
        world = MORE[name](world)
