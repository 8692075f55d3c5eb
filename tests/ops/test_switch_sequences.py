"""Check invariants 9, 32 and 33 for generated sequences that contain database switches."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import product
from typing import Any, Final

import pytest

from tests.support import sampling
from tests.support import world as simulation
from tests.support.world import DATABASE, FIREWALL, Accident, Result, Run, World, values


@pytest.fixture(autouse=True)
def _simulate(monkeypatch: pytest.MonkeyPatch) -> None:
    simulation.install(monkeypatch)


@dataclass
class Switching(World):
    database: str = "first"
    """The database that the operator has last chosen."""
    is_switching: bool = False
    is_a_trial: bool = False

    def run(self, line: str, clone: str = "laptop") -> Result:
        before = self.history
        result = super().run(line, clone)
        self.accidents = []
        if line == "ops rollback" and not (result.code or before.attempts_since_deployed):
            assert self.history.deployed_release != before.deployed_release, "32"
        if result.code == 1 and self.has_servers and not self.is_a_trial:
            try_the_advice(self, result.text)
        return result


def observe(world: Any, run: Run) -> None:
    database = values(run.plan.settings.config)[DATABASE]
    has_consent = run.words[1] == "rebuild" and "--allow-danger" in run.words
    if run.words[1] == "database":
        world.database, world.is_switching = database, run.end != "passes"
    elif has_consent and run.end == "passes":
        world.database, world.is_switching = database, False
    elif not has_consent:
        assert database == world.database, "33: it returns to a database that was left"
        assert not any([world.is_switching, world.switch_record]), "33: it starts the services"


def typing(line: str, *accidents: Accident, clone: str = "laptop") -> Callable[[World], object]:
    def happen(world: World) -> None:
        world.accidents = list(accidents)
        world.run(line, clone)

    return happen


def deploy(world: World, clone: str = "laptop") -> None:
    world.commit()
    world.run("ops deploy --allow-danger", clone)


def fail_at_the_firewall(world: World) -> None:
    world.edit({FIREWALL: [f"192.0.2.{len(world.history.revisions)}/32"]})
    typing("pulumi up", "timeout")(world)


def fill_redis(world: World) -> None:
    world.full_redis = [None]


def lose_the_edit(world: World) -> None:
    world.files["laptop"] = world.files["ci"]


SWITCH: Final = "ops database switch restored 2"
EVENTS: Final[dict[str, Callable[[World], object]]] = {
    "a switch": typing(SWITCH),
    "a switch that is killed": typing(SWITCH, "kill"),
    "a switch that is interrupted early": typing(SWITCH, "early Ctrl-C"),
    "a switch whose cleanup fails": typing(SWITCH, "failed cleanup"),
    "a second switch": typing("ops database switch second 1"),
    "a switch back": typing("ops database switch first 3 --allow-danger"),
    "a switch back that is killed": typing("ops database switch first 3 --allow-danger", "kill"),
    "a commit": deploy,
    "a commit by CI": lambda world: deploy(world, "ci"),
    "a stale laptop": lose_the_edit,
    "a plain up": typing("pulumi up"),
    "a failed firewall update": fail_at_the_firewall,
    "a rollback": typing("ops rollback"),
    "a rollback with consent": typing("ops rollback 1 --allow-danger"),
    "a rollback of the code that is killed": typing("ops rollback 1 --code-only", "kill"),
    "a repair": typing("ops repair --allow-danger"),
    "a full Redis": fill_redis,
    "lost servers": World.lose_servers,
    "a rebuild": typing("ops rebuild"),
    "a rebuild with consent": typing("ops rebuild --allow-danger"),
    "a rebuild that is killed": typing("ops rebuild --allow-danger", "kill"),
}
SWITCHES: Final = list(EVENTS)[:4]


@cache
def _first_world() -> Switching:
    world = Switching(observers=[observe])
    world.run("pulumi up")
    for _ in range(2):
        deploy(world)
    world.files["ci"] = world.files["laptop"]
    return world


def is_complete(purpose: str, command: str) -> bool:
    is_manual = re.search(
        "REVISION|--help|ops (logs|status|releases|database( restore|$))", command
    )
    return "ops " in command and not (is_manual or purpose.endswith("then"))


def try_the_advice(world: Any, refusal: str) -> None:
    """No command that a refusal offers is refused too."""
    for line in refusal.partition("  fix: ")[2].splitlines():
        purpose, _, command = line.strip().rpartition(": ")
        if is_complete(purpose, command) and not purpose.startswith("DANGER"):
            trial = world.copy()
            trial.is_a_trial = True
            result = trial.run(command, world.clone)
            assert result.code != 1, f"9: `{command}` was refused:\n{refusal}{result.text}"


def follow_advice(world: Any) -> None:
    """No suggested command is refused, and the first ones end in health or in a decision."""
    for _ in range(5):
        if not (tracks := world.tracks()):
            assert world.pods, "9: healthy"
            assert not any([world.is_switching, world.switch_record]), "9: healthy"
            return
        advice = tracks[0].advice
        for step in advice.steps:
            is_possible = world.has_servers or "ops rebuild" in step.command
            if is_possible and is_complete(step.purpose, step.command):
                result = world.copy().run(step.command)
                assert result.code != 1, f"9: `{step.command}` was refused:\n{result.text}"
        if advice.is_decision or " logs " in advice.steps[0].command:
            assert any(step.command for step in advice.steps), "9: a way out"
            return
        world.run(advice.steps[0].command)
    pytest.fail("9: the advice does not end")


def play(names: Sequence[str]) -> None:
    world = _first_world().copy()
    try:
        for name in names:
            EVENTS[name](world)
        follow_advice(world)
    except (AssertionError, pytest.fail.Exception) as error:
        error.add_note(f"after: {list(names)}")
        raise


@pytest.mark.parametrize("switch", SWITCHES)
def test_the_invariants_hold_for_each_event_after_a_switch(switch: str) -> None:
    for event in EVENTS:
        play([switch, event])


def test_no_advice_deploys_a_stale_stack_file() -> None:
    play(["a switch", "a stale laptop", "a full Redis"])


def test_a_switch_back_that_a_rebuild_has_abandoned_permits_no_rollback_to_its_database() -> None:
    abandoned = ["a switch back that is killed", "lost servers", "a rebuild with consent"]
    play(["a switch", *abandoned, "a rollback with consent"])


def test_a_rollback_that_version_3_4_has_started_across_a_switch_is_not_resumed() -> None:
    world = _first_world().copy()
    EVENTS["a switch"](world)
    world.production = world.production.run(world.production.plan_rollback("2"), "is killed")
    assert not world.tracks()[0].advice.is_decision
    follow_advice(world)


@pytest.mark.parametrize("switch", SWITCHES[:2])
def test_a_rollback_after_a_failed_update_offers_nothing_that_crosses_a_switch(switch: str) -> None:
    play([switch, "a failed firewall update", "a rollback"])


@pytest.mark.gate
@pytest.mark.sampled
def test_the_invariants_hold_for_three_events_after_a_switch() -> None:
    for names in sampling.cases(list(product(SWITCHES, EVENTS, EVENTS, EVENTS)), 100):
        play(names)
