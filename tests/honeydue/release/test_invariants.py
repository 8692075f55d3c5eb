"""Check the release invariants (docs/decisions.md) after every sequence of operations.

Expected values come from the test's own records, not from the history under test. The sixth
invariant concerns `ops`, and is tested in tests/ops/commands/test_deploy.py.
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
from honeydue.release.history import Action
from honeydue.release.planning.dangers import dangers
from honeydue.release.planning.plan import Plan
from honeydue.release.planning.summary import summarize
from tests.support.releases import FIRST, PASSWORD, USERS, End, Production, edited, scaled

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


Values = dict[str, Any]


@dataclass(frozen=True)
class World:
    """The production under test, and the test's own account of what has happened to it."""

    production: Production
    file: Config
    infrastructure: Values
    used: tuple[Values, ...]
    """Each release that some service has run, oldest first."""
    passed: dict[int, Values]
    """Revision number → the release that it deployed successfully."""
    live: int = 1
    """How many of the last `used` releases are live."""
    attempts: tuple[Values, ...] = ()
    """The releases that were tried after the last successful one."""
    outcomes: tuple[bool, ...] = (True,)
    """For each run that must have a revision: whether it succeeded."""
    rolled_back: frozenset[str] = frozenset()
    is_stopped: bool = False
    """The operator has scaled the API to zero."""

    @property
    def deployed(self) -> Values:
        return self.used[-self.live]


def first_world() -> World:
    production = Production().run(Production().plan(SMALL))
    first = values(SMALL)
    return World(production, SMALL, values(SMALL, INFRASTRUCTURE), (first,), {1: first})


def run(world: World, plan: Plan, end: End) -> World:
    wanted = values(plan.settings.config)
    infrastructure = values(plan.settings.config, INFRASTRUCTURE)
    deploys = wanted != world.deployed or bool(world.attempts)
    reverts = world.is_stopped and (deploys or plan.command in ("rollback", "repair"))
    check_summary(world, plan, reverts=reverts)
    check_dangers(world, plan, reverts=reverts)
    check_migration(world, plan)

    after = replace(
        world, production=world.production.run(plan, end), infrastructure=infrastructure
    )
    succeeds = end in ("passes", "was broken")
    is_listed = infrastructure != world.infrastructure or plan.command == "rebuild"
    if deploys or reverts or is_listed or not world.outcomes[-1]:
        after = replace(after, outcomes=(*world.outcomes, succeeds))
    if reverts and end not in ("fails", "is killed"):
        after = replace(after, is_stopped=False)
    if deploys and plan.rollback_to:
        left = {old["release"] for old in (world.deployed, *world.attempts)} - {wanted["release"]}
        after = replace(after, rolled_back=world.rolled_back | left)
    if deploys:
        after = succeeded(after, plan) if succeeds else failed(after, wanted, end)
    check_history(world, after)
    assert bool(after.production.drifts) == after.is_stopped, "3: a manual fix is kept"
    if succeeds:
        again = after.production.plan(after.file)
        assert not any([again.deploys, again.migrations, again.restarts]), "7: nothing is left"
    return after


def succeeded(world: World, plan: Plan) -> World:
    wanted = values(plan.settings.config)
    return replace(
        world,
        used=(*world.used, wanted),
        live=1,
        attempts=(),
        passed=world.passed | {len(world.outcomes): wanted},
        rolled_back=world.rolled_back - {wanted["release"]},
    )


def failed(world: World, wanted: Values, end: End) -> World:
    if end == "fails halfway":
        world = replace(world, used=(*world.used, wanted), live=world.live + 1)
    return replace(world, attempts=(*world.attempts, wanted))


def check_history(before: World, after: World) -> None:
    history = after.production.history
    listed = [(revision.number, revision.has_succeeded) for revision in history.revisions]
    assert listed == [*enumerate(after.outcomes, 1)], "1: every run is listed"
    for old, new in zip(before.production.history.revisions, history.revisions, strict=False):
        assert old == new.model_copy(
            update=old.model_dump(include={"status", "notes", "interrupted"})
        ), "1: it grows"
    assert "pending" not in [revision.status for revision in history.revisions[:-1]]
    deployed = [one.number for one in history.targets if one.status == "deployed"]
    assert deployed == [max(after.passed)]
    assert "hunter" not in repr(history.revisions[-1])


def check_summary(world: World, plan: Plan, *, reverts: bool) -> None:
    lines = summarize(plan)
    running = [old | world.infrastructure for old in (world.deployed, *world.attempts)]
    text = str([line for line in lines if line[0] in ("commit", "setting", "secret")])
    for path, new in values(plan.settings.config, RELEASE + INFRASTRUCTURE).items():
        name = "commit" if path == "release" else path
        assert (name in text) == any(old[path] != new for old in running), "4: it lists each change"
    assert ("drift" in dict(lines)) == reverts, "4: it lists the drift that it reverts"
    assert "hunter" not in repr(lines)
    assert "sample-" not in repr(lines)


def check_dangers(world: World, plan: Plan, *, reverts: bool) -> None:
    new = values(plan.settings.config, RELEASE + INFRASTRUCTURE)
    places = range(-1 if plan.code_only else -world.live, 0)
    live = [world.used[place] for place in places]
    secrets = [old[SECRET] for old in world.used]
    expected = {
        "earlier value": any(new[SECRET] in {*secrets[:n]} - {secrets[n]} for n in places),
        "database will change": any(old[DATABASE] != new[DATABASE] for old in live),
        "lose its password": any(old[GUARD] for old in live) and not new[GUARD],
        "host api": any(old[HOSTS] != new[HOSTS] for old in live),
        "backups": world.infrastructure[BACKUPS] and not new[BACKUPS],
        "was rolled back": new["release"] in world.rolled_back,
        "manual change to api will be reverted": reverts and plan.command != "repair",
    }
    text = str(dangers(plan))
    assert "hunter" not in text
    for words, is_dangerous in expected.items():
        assert (words in text) == bool(is_dangerous), f"3: each danger is announced: {words}"


def check_migration(world: World, plan: Plan) -> None:
    new = values(plan.settings.config)
    differs = any(new[path] != world.deployed[path] for path in ("release", DATABASE))
    assert bool(plan.migrations) == (differs and not plan.rollback_to), "the one rule"
    needs_a_backup = bool(plan.migrations and plan.settings.database.backups)
    assert plan.takes_a_backup == needs_a_backup, "5: a backup precedes each migration"


def up(world: World, *paths: str, end: End = "passes", command: Action | None = None) -> World:
    step = len(world.outcomes)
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
    return run(world, world.production.plan(world.file, command=command), end)


def deploy_the_checkout(world: World) -> World:
    newest = max(release["release"] for release in world.used)
    return up(replace(world, file=edited(world.file, {"release": newest})), "environment.COLOR")


def stop_manually(world: World) -> World:
    production = replace(world.production, drifts=(scaled("api", 0),))
    return replace(world, production=production, is_stopped=True)


def roll_back(
    world: World, wanted: str | None = None, *, code_only: bool = False, end: End = "passes"
) -> World:
    try:
        plan = world.production.plan_rollback(wanted, code_only=code_only)
    except OpsError as error:
        if "no earlier release" not in error.what:
            raise
        return world
    assert plan.rollback_to
    target = world.passed[plan.rollback_to.number]
    expected = {**world.used[-1], "release": target["release"]} if code_only else target
    assert values(plan.settings.config) == expected, "2: it applies what has run together"
    assert values(plan.settings.config, INFRASTRUCTURE) == world.infrastructure
    assert plan.release.images["api"].startswith("sha256:"), "2: it builds nothing"
    if end in ("passes", "was broken"):
        world = replace(world, file=sides.with_release(world.file, plan.release.settings))
    return run(world, plan, end)


OPERATIONS: Final[dict[str, Callable[[World], World]]] = {
    "a commit with another route": lambda world: up(world, "release", GUARD, HOSTS),
    "half a restore and rotation": lambda world: up(world, DATABASE, SECRET, end="fails halfway"),
    "a commit that fails": lambda world: up(world, "release", "dns.clientLimit", end="fails"),
    "a stale file": lambda world: up(replace(world, file=SMALL), BACKUPS),
    "a manual change": stop_manually,
    "a rollback": roll_back,
    "a rollback of the code": partial(roll_back, code_only=True),
}
MORE: Final[dict[str, Callable[[World], World]]] = OPERATIONS | {
    "a rerun": up,
    "a repair": partial(up, command="repair"),
    "a rebuild": partial(up, command="rebuild"),
    "a commit": lambda world: up(world, "release"),
    "a variable with the checked-out commit": deploy_the_checkout,
    "a restore and a rotation": lambda world: up(world, DATABASE, SECRET),
    "a rate limit": lambda world: up(world, "dns.clientLimit"),
    "a rate limit that is killed": lambda world: up(world, "dns.clientLimit", end="is killed"),
    "a rotation that fails": lambda world: up(world, SECRET, end="fails"),
    "half a commit": lambda world: up(world, "release", GUARD, end="fails halfway"),
    "a commit while a URL is broken": lambda world: up(world, "release", end="was broken"),
    "a rollback that is killed": partial(roll_back, end="is killed"),
    "half a rollback": partial(roll_back, end="fails halfway"),
    "a rollback while a URL is broken": partial(roll_back, end="was broken"),
    "a rollback to the first": partial(roll_back, wanted="1"),
}


@pytest.mark.parametrize("first", OPERATIONS)
def test_the_invariants_hold_for_every_sequence_of_up_to_four_operations(first: str) -> None:
    def explore(world: World, name: str, left: int) -> None:
        try:
            after = OPERATIONS[name](world)
            for following in OPERATIONS if left else ():
                explore(after, following, left - 1)
        except AssertionError as error:
            error.add_note(f"after: {name}")
            raise

    explore(first_world(), first, 3)


@hypothesis.given(strategies.lists(strategies.sampled_from([*MORE]), min_size=5, max_size=20))
@hypothesis.settings(
    deadline=None, derandomize=True, database=None, suppress_health_check=[*hypothesis.HealthCheck]
)
def test_the_invariants_hold_for_longer_sequences(names: list[str]) -> None:
    world = first_world()
    for name in names:
        world = MORE[name](world)
