"""Check the invariants of tests/invariants.md for generated sequences of commands and faults.

The commands are real, and production is simulated (tests/support/world.py). After each sequence,
the test follows the advice. Expected values come from its own records, not from the history.
It covers the nodes, the vendors and a second clone. test_bad_nights.py covers the pods and secrets.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import cache
from itertools import product
from typing import Any, Final

import hypothesis
import pytest
from hypothesis import strategies

from honeydue.advice import Fix, Step, advise, format_fix
from honeydue.health.findings import Kind
from honeydue.release.report.next_steps import WAIT_FOR_HETZNER, Track
from honeydue.release.report.summary import summarize
from tests.support import sampling
from tests.support import world as simulation
from tests.support.advice import render_tracks
from tests.support.releases import PASSWORD, scaled
from tests.support.world import (
    BACKUPS,
    BAD_COLOR,
    COLOR,
    COMMIT,
    DATABASE,
    FIREWALL,
    GUARD,
    HOSTS,
    IN_A_POD,
    INFRASTRUCTURE,
    REDIS,
    RELEASE,
    SECRET,
    WORKERS,
    Accident,
    Flaw,
    Result,
    Run,
    Values,
    World,
    values,
)

SETTINGS: Final = RELEASE + INFRASTRUCTURE


@pytest.fixture(autouse=True)
def _simulate(monkeypatch: pytest.MonkeyPatch) -> None:
    simulation.install(monkeypatch)


@dataclass
class Checked(World):
    """A world with the test's own account of what has happened in it."""

    infrastructure: Values | None = None
    passed: tuple[Values, ...] = ()
    commits: tuple[str, ...] = ()
    """The commit of each successful deploy. Redeploys do not count."""
    tried: tuple[Values, ...] = ()
    """The releases that were tried after the last successful one."""
    failed: tuple[Values, ...] = ()
    """The releases that have crashed since the last successful run."""
    rollbacks: tuple[Values, ...] = ()
    """The targets of the operator's unfinished rollbacks."""
    runs: int = 0
    is_rebuilding: bool = False
    has_failed_to_redeploy: bool = False
    """True if a rollback, a repair or a rebuild has failed since the last successful run."""
    last: Result | None = None

    @property
    def deployed(self) -> Values:
        return self.passed[-1]

    @property
    def intended(self) -> Values:
        return self.rollbacks[-1] if self.rollbacks else self.deployed

    def copy(self) -> Any:
        return super().copy()

    def run(self, line: str, clone: str = "laptop") -> Result:
        before = self.copy()
        self.last = result = super().run(line, clone)
        self.accidents = []
        assert "hunter" not in result.text + repr(self.history), "a secret is shown"
        check_history(before, self)
        if line.startswith("ops deploy") and result.code not in (0, 130):
            check_failed_deploy(before, self, result)
        ends_a_rollback = before.passed and before.intended != before.deployed and not self.tried
        is_a_release = re.search("(ops deploy|ops rollback|pulumi up)[^&]*$", line)
        is_live = "503" in result.text and "rollback did not finish" not in result.text
        assert not is_live or "is deployed, but" in result.text, "a failed cleanup hides no release"
        if (
            (is_live or not result.code)
            and (is_a_release or ends_a_rollback)
            and "The deploy has failed" not in result.text
        ):
            again = self.production.plan(self.files[clone])
            assert not any([again.diff.needs_a_rollout, again.migrations, again.diff.restarts]), (
                "2: nothing is left"
            )
        return result


# Checks of each Pulumi update


def observe(world: Any, run: Run) -> None:
    new = values(run.plan.settings.config)
    if world.passed:
        check_redeploy(world, run, new)
        check_consent(run)
        check_summary(world, run)
        is_backed_up = run.plan.backs_up or not run.plan.settings.database.backups
        assert is_backed_up or not run.plan.migrations, "13: a backup precedes each migration"
    record(world, run, new)


def is_automatic(run: Run) -> bool:
    return run.plan.action == "rollback" and run.words[1] == "deploy"


def check_redeploy(world: Checked, run: Run, new: Values) -> None:
    if not (run.plan.source or run.words[1] in ("rollback", "repair")):
        assert "--from-file" in run.words or run.words[1] != "rebuild", "20: a rebuild redeploys"
        return
    settings = [*world.passed, *world.tried] if run.plan.code_only else world.passed
    assert new | {COMMIT: ""} in [release | {COMMIT: ""} for release in settings], (
        "20: they ran together"
    )
    assert new[COMMIT] in [release[COMMIT] for release in world.passed], "20: it has run"
    assert not run.plan.migrations, "20: it migrates nothing"
    has_chosen = run.words[1] == "rollback" and (run.words[2:3] or not world.tried)
    assert has_chosen or new == world.intended, "a redeploy applies the intended release"
    if run.words[1:] == ["rollback"] and not world.tried and new != world.deployed:
        last = max(n for n, commit in enumerate(world.commits) if commit == world.deployed[COMMIT])
        assert new[COMMIT] in world.commits[: last + 1], "it goes backwards"


def check_consent(run: Run) -> None:
    assert "hunter" not in str(run.plan.dangers)
    has_consent = "--allow-danger" in run.words and not is_automatic(run)
    assert not run.plan.dangers or has_consent or run.words[0] == "pulumi", "6: it needs consent"


def check_summary(world: Checked, run: Run) -> None:
    lines, new = summarize(run.plan), values(run.plan.settings.config, SETTINGS)
    assert "hunter" not in repr(lines)
    running = [old | (world.infrastructure or {}) for old in (world.deployed, *world.tried)]
    text = str([line for line in lines if line[0] in ("commit", "setting", "secret")])
    for path in SETTINGS:
        name = "commit" if path == COMMIT else path
        assert (name in text) == any(old[path] != new[path] for old in running), "7: each change"
    for name, old in world.pods.items():
        paths = (REDIS,) if name == "redis" else IN_A_POD
        if any(old[path] != new[path] for path in paths) and (name, new[WORKERS]) != ("worker", 0):
            assert name in dict(lines)["restart"], "7: each service whose pods are replaced"
    if run.plan.source and world.is_too_old(new):
        assert "will not be reverted" in str(lines), "7: a redeploy warns of a later migration"


def record(world: Checked, run: Run, new: Values) -> None:
    deploys = not world.passed or new != world.deployed or bool(world.tried)
    world.runs += 1
    world.is_rebuilding = run.words[1] == "rebuild" and run.end != "passes"
    world.infrastructure = values(run.plan.settings.config, INFRASTRUCTURE)
    if deploys and run.plan.action == "rollback" and not is_automatic(run):
        world.rollbacks += (new,)
    if run.end == "passes":
        world.failed, world.has_failed_to_redeploy = (), False
    elif run.plan.source and run.end != "is killed":
        world.has_failed_to_redeploy = True
    if run.end == "passes" and deploys:
        world.passed += (new,)
        world.tried = world.rollbacks = ()
        if not run.plan.source:
            world.commits += (new[COMMIT],)
    elif deploys:
        world.tried += (new,)
    if run.end.startswith("fails"):
        world.failed += (new,)
    if run.end == "is killed" and run.plan.source:  # The operator has chosen to try it again.
        world.failed = tuple(release for release in world.failed if release != new)


def check_history(before: Checked, after: Checked) -> None:
    revisions = after.history.revisions
    assert [revision.number for revision in revisions] == list(range(1, after.runs + 1)), (
        "5: each run is listed"
    )
    if (before.pods, before.infrastructure) != (after.pods, after.infrastructure):
        assert after.runs > before.runs, "5: each change is listed"
    for old, new in zip(before.history.revisions, revisions, strict=False):
        assert old == new, "5: it only grows"


def check_failed_deploy(before: Checked, after: Checked, result: Result) -> None:
    if after.runs == before.runs or "is deployed, but" in result.text:
        return
    assert after.files == before.files, "a failed deploy leaves the stack file alone"
    if result.code == 3:
        assert after.history.revisions[-1].automatic
        assert after.deployed == before.intended
        assert list(after.pods.values()) == [before.intended] * 3, "17: every service is back"
        return
    assert result.code == 4
    has_stopped = re.search("(?s)nothing was rolled back.*(DANGER|lost an image)", result.text)
    assert has_stopped or after.has_failed_to_redeploy, f"17: it is rolled back:\n{result.text}"


# Following the advice


def follow_advice(start: Checked) -> None:
    """Follow the first step until production is healthy, or the operator must decide."""
    world = start.copy()
    if start.last and start.clone == "laptop" and start.has_servers:
        printed = re.findall(
            r"(?m)^  fix: to .*: (ops (?:rollback ?\d*|repair|rebuild))$", start.last.text
        )
        if printed:
            take(start.copy(), Step("", printed[-1]))
    for _ in range(6):
        tracks = world.tracks()
        check_tracks(world, tracks)
        possible = [track.advice for track in tracks if track.cause.fix != advise(WAIT_FOR_HETZNER)]
        if world.is_hetzner_down and not (possible and world.has_servers):
            world.is_hetzner_down = False  # The operator has nothing to do but wait.
            continue
        advice = possible[0] if possible else ()
        check_data_loss(world, advice)
        if not advice:
            assert not world.dead_node, "35: healthy"
            assert not [*world.pod_findings(), *world.production.drifts, *world.tried], (
                "35: healthy"
            )
            return
        first = advice[0]
        if first.is_choice or " logs " in first.command:
            check_decision(world, advice)
            return
        if not take(world, Step("", first.command or str(first))):
            return
    pytest.fail(f"35: the advice does not end: {world.tracks()}")


def check_tracks(world: Checked, tracks: Sequence[Track]) -> None:
    if world.has_servers and any(world.pod_findings()):
        assert tracks[-1].cause.kind > Kind.NODE, "37: a node hides the release"
    if world.is_rebuilding and not world.is_hetzner_down:
        steps = tracks[0].advice
        assert any("ops rebuild" in str(step) for step in steps), "21: it is resumed"


def take(world: Checked, step: Step) -> bool:
    """Return False if the command has left a decision to the operator."""
    intended, failed, count = world.intended, world.failed, len(world.passed)
    is_unfinished = bool(world.tried) or not list(world.pod_findings())
    started: list[Values] = []
    world.observers = [
        *world.observers,
        lambda _, run: started.append(values(run.plan.settings.config)),
    ]
    had_a_dead_node_in_dns = world.dead_node and world.is_dead_node_in_dns
    result = world.run(step.command)
    world.observers.pop()
    if had_a_dead_node_in_dns and "ops rebuild" in step.command:
        assert not world.is_dead_node_in_dns, "41: it leaves DNS"
        if world.is_hetzner_down:
            return True
    if not started and result.code:
        check_refusal(step, result)
        return False
    if started and "ops rebuild" not in step.command:  # Nothing else replaces a lost server.
        assert started[0] not in failed, "35: it deploys a release that has failed"
    assert not any("crashes" in str(world.flaws.get(release[COMMIT])) for release in started), (
        "35: a bad commit"
    )
    if "ops deploy" in step.command:  # A fix of a setting applies the whole stack file.
        return not result.code
    assert BAD_COLOR not in [release[COLOR] for release in started], "35: it deploys a bad setting"
    if is_unfinished and len(world.passed) > count:
        assert world.deployed[COMMIT] == intended[COMMIT], "35: it leads to the intended release"
    elif not is_unfinished and "rollback" in step.command:
        crashing = [finding.service for finding in world.pod_findings()]
        assert "redis" not in crashing, "35: the cause is first"
    return True


def check_refusal(step: Step, result: Result) -> None:
    """Advice plans nothing, so a step may stop at a danger, or because an image is lost."""
    _, _, fix = result.text.rpartition("\n  fix: ")
    assert "--allow-danger" in fix, f"35: `{step.command}` says how to proceed:\n{result.text}"


def check_decision(world: Checked, advice: Fix) -> None:
    """A decision has a reason, and each of its complete commands runs or says how to proceed."""
    is_unexplained = not advice[0].is_choice and list(world.pod_findings())
    is_from_the_file = world.is_rebuilding and "--from-file" in format_fix(advice)
    has_met_a_manual_change = any(run.reverted for run in world.history.unfinished)
    reasons = (
        world.has_failed_to_redeploy,
        is_unexplained,
        is_from_the_file,
        has_met_a_manual_change,
    )
    assert any(reasons), f"35: no reason for {advice}"
    for step in advice:
        assert step.purpose, "each step says its purpose"
        is_simulated = not re.search("ops (logs|database|releases)", step.command)
        if step.command and is_simulated and not step.purpose.endswith("then"):
            other = world.copy()
            result = other.run(step.command)
            if result.code and other.runs == world.runs and not world.is_hetzner_down:
                check_refusal(step, result)


def check_data_loss(world: Checked, advice: Fix) -> None:
    losing = [step for step in advice if "ops database" in step.command]
    if not losing:
        return
    assert advice[0] not in losing, "36: it is never first"
    assert world.has_failed_to_redeploy, "36: a redeploy has failed"


# What can happen


def deploy(world: Checked, *paths: str, flaw: Flaw | None = None, clone: str = "laptop") -> None:
    """Change these settings, and run `ops deploy`, which must do what `pulumi up` does."""
    world.edit(new_values(world, paths, flaw, clone), clone)
    plain, count = world.copy(), world.runs
    command = "ops deploy" if COMMIT in paths else "ops deploy --settings-only"
    if world.run(command, clone).code == 0 and world.runs > count:
        plain.edit({COMMIT: world.deployed[COMMIT]}, clone)
        plain.run("pulumi up", clone)
        assert (plain.production, plain.pods) == (world.production, world.pods), "1: it is the same"


def new_values(world: Checked, paths: Sequence[str], flaw: Flaw | None, clone: str) -> Values:
    step, file = world.runs, values(world.files[clone], SETTINGS)
    if COMMIT in paths:
        world.commit(flaw)
    new = {
        COLOR: f"color-{step}",
        SECRET: f"hunter-{step}-new",
        DATABASE: f"restored_{step}",
        GUARD: None if file[GUARD] else PASSWORD,
        HOSTS: [f"api{step}"],
        FIREWALL: [*file[FIREWALL], f"192.0.2.{step}/32"],
        REDIS: f"{256 + step}Mi",
        BACKUPS: None,
    }
    return {path: new[path] for path in paths if path != COMMIT}


def up(world: Checked, *paths: str, flaw: Flaw | None = None) -> None:
    world.edit(new_values(world, paths, flaw, "laptop"))
    if COMMIT in paths:
        world.edit({COMMIT: world.head})
    world.run("pulumi up")


def deploy_a_bad_setting(world: Checked) -> None:
    world.edit({COLOR: BAD_COLOR})
    world.run("ops deploy --settings-only")


def deploy_from_ci(world: Checked) -> None:
    world.files["ci"] = world.files["laptop"]
    deploy(world, COMMIT, SECRET, FIREWALL, clone="ci")
    world.pushed = world.files["ci"]


def deploy_a_stale_checkout(world: Checked) -> None:
    world.edit({COLOR: "stale"})
    world.run(f"ops deploy {values(world.files['laptop'])[COMMIT]}")


def stop_the_worker(world: Checked) -> None:
    if world.pods.get("worker", {WORKERS: 0})[WORKERS] != 0:
        world.production = replace(world.production, drifts=(scaled("worker", 0),))
    world.last = None


def fill_redis(world: Checked) -> None:
    world.full_redis = [*world.full_redis, *(release[REDIS] for release in world.pods.values())]
    world.last = None


def lose_a_node(world: Checked) -> None:
    if world.has_servers and not world.dead_node:
        world.dead_node, world.is_dead_node_in_dns = "honeydue-2", True
    world.last = None


def take_hetzner_down(world: Checked) -> None:
    world.is_hetzner_down, world.last = True, None


def lose_old_images(world: Checked) -> None:
    for release in world.history.releases.values():
        if release.commit != world.deployed[COMMIT]:
            world.lost_images |= set(release.digests.values())
    world.last = None


def fail_after_the_deploy(world: Checked) -> None:
    world.failing_commits |= {world.deployed[COMMIT]}
    world.last = None


Event = Callable[[Checked], object]


def typing(line: str) -> Event:
    return lambda world: world.run(line)


def during(event: Event, *accidents: Accident | None) -> Event:
    def happen(world: Checked) -> None:
        world.accidents = list(accidents)
        event(world)

    return happen


def commit(*paths: str, flaw: Flaw | None = None) -> Event:
    return lambda world: deploy(world, COMMIT, *paths, flaw=flaw)


def incompatible_commit(world: Checked) -> None:
    """Deploy a commit whose worker crashes, and whose migration breaks the api before it."""
    world.commit("its migration breaks older apis")
    world.commit("worker crashes")
    world.run("ops deploy")


EVENTS: Final[dict[str, Event]] = {
    "a commit": commit(),
    "a crashing commit": commit(flaw="api crashes"),
    "a commit that migrates": commit(flaw="its migration breaks older apis"),
    "half a commit that migrates": incompatible_commit,
    "the same deploy again": typing("ops deploy"),
    "a plain up of half a rotation": lambda world: up(world, COMMIT, SECRET, flaw="worker crashes"),
    "a plain up that crashes": lambda world: up(world, COMMIT, flaw="api crashes"),
    "a bad setting": deploy_a_bad_setting,
    "a deploy that is interrupted early": during(commit(), "early Ctrl-C"),
    "a deploy by CI": deploy_from_ci,
    "a variable with a stale checkout": deploy_a_stale_checkout,
    "a rollback": typing("ops rollback"),
    "a rollback to the second": typing("ops rollback 2"),
    "a rollback that times out": during(typing("ops rollback"), "timeout"),
    "a rollback that is killed": during(typing("ops rollback"), "kill"),
    "a manual change": stop_the_worker,
    "a full Redis": fill_redis,
    "lost servers": World.lose_servers,
}
OUTAGES: Final[dict[str, Event]] = {
    "a dead node": lose_a_node,
    "an outage of Hetzner's API": take_hetzner_down,
    "lost images": lose_old_images,
    "a release that fails later": fail_after_the_deploy,
    "a deploy whose cleanup fails": during(commit(), "failed cleanup"),
    "a rollback whose cleanup fails": during(typing("ops rollback"), "failed cleanup"),
    "a rebuild that is killed": during(typing("ops rebuild"), "kill"),
}
MORE: Final[dict[str, Event]] = {
    **EVENTS,
    **OUTAGES,
    "a commit with another route": commit(GUARD, HOSTS),
    "a crashing commit with another host": commit(HOSTS, flaw="worker crashes"),
    "a crashing commit with a mistyped secret": commit(SECRET, flaw="api crashes"),
    "half a rotation": commit(SECRET, flaw="worker crashes"),
    "a commit with a larger Redis": commit(REDIS),
    "a crashing commit with a larger Redis": commit(REDIS, flaw="api crashes"),
    "a variable": lambda world: deploy(world, COLOR),
    "a restore and a rotation": lambda world: up(world, DATABASE, SECRET),
    "half a restore": lambda world: up(world, COMMIT, DATABASE, GUARD, flaw="worker crashes"),
    "a firewall change": lambda world: up(world, FIREWALL),
    "a firewall change that is killed": during(lambda world: up(world, FIREWALL), "kill"),
    "no more backups": lambda world: up(world, BACKUPS),
    "a plain up": up,
    "a deploy that is interrupted": during(commit(), "Ctrl-C"),
    "a deploy that is killed": during(commit(COLOR), "kill"),
    "a deploy that times out": during(commit(), "timeout"),
    "an automatic rollback that times out": during(commit(flaw="api crashes"), None, "timeout"),
    "a rollback with consent": typing("ops rollback --allow-danger"),
    "a rollback of the code": typing("ops rollback --code-only"),
    "a rollback of the code that is killed": during(typing("ops rollback --code-only"), "kill"),
    "an old commit with consent": typing("ops deploy a000001 --allow-danger"),
    "the same deploy with consent": typing("ops deploy --allow-danger"),
    "a repair": typing("ops repair"),
    "a repair that is interrupted": during(typing("ops repair"), "Ctrl-C"),
    "a rebuild": typing("ops rebuild"),
    "a rebuild that times out": during(typing("ops rebuild"), "timeout"),
    "a rebuild from the file that is killed": during(typing("ops rebuild --from-file"), "kill"),
    "git pull": typing("git pull"),
}


@cache
def _first_world() -> Checked:
    world = Checked(observers=[observe])
    world.run("pulumi up")
    for _ in range(3):
        deploy(world, COMMIT)
    world.pushed = world.files["laptop"]
    return world


def play(names: Sequence[str]) -> None:
    """Let these events happen, and then follow the advice."""
    world = _first_world().copy()
    try:
        for name in names:
            MORE[name](world)
        follow_advice(world)
    except (AssertionError, pytest.fail.Exception) as error:
        error.add_note(f"after: {list(names)}")
        raise


@pytest.mark.parametrize("event", MORE)
def test_the_invariants_hold_after_each_event(event: str) -> None:
    play([event])


@pytest.mark.simulation
@pytest.mark.parametrize(
    "names",
    [
        ("a release that fails later", "a dead node", "an outage of Hetzner's API"),
        ("a release that fails later", "lost images", "a rollback"),
        ("a restore and a rotation", "lost images", "a release that fails later"),
        ("a dead node", "a rebuild that is killed", "a release that fails later"),
        ("half a commit that migrates", "a plain up that crashes"),
        ("half a commit that migrates", "lost servers"),
        ("half a commit that migrates", "a rollback that is killed"),
        ("a crashing commit", "the same deploy with consent"),
        ("a crashing commit", "a rollback", "the same deploy with consent"),
        ("a plain up that crashes", "a rollback", "the same deploy with consent"),
        ("a rollback that is killed", "a crashing commit"),
        ("a commit with a larger Redis", "a release that fails later", "a rollback"),
    ],
)
def test_the_invariants_hold_on_a_bad_day(names: Sequence[str]) -> None:
    play(names)


@pytest.mark.simulation
@pytest.mark.sampled
def test_the_invariants_hold_for_an_event_among_outages() -> None:
    for names in sampling.cases(list(product(OUTAGES, MORE, OUTAGES, OUTAGES)), 100):
        play(names)


@pytest.mark.simulation
@pytest.mark.sampled
def test_the_invariants_hold_for_a_sample_of_the_pairs() -> None:
    for pair in sampling.cases(list(product(EVENTS, repeat=2)), 15):
        play(pair)


@pytest.mark.simulation
@pytest.mark.sampled
@sampling.examples(40)
@hypothesis.given(strategies.lists(strategies.sampled_from(list(MORE)), min_size=3, max_size=10))
def test_the_invariants_hold_for_longer_sequences(names: list[str]) -> None:
    play(names)


@pytest.mark.sampled
def test_all_advice_for_staging_names_it() -> None:
    """Invariant 40. A command in backticks is only mentioned, and not meant to be pasted."""
    commands = []
    for names in sampling.cases(list(product(MORE, EVENTS)), 30):
        world = _first_world().copy()
        world.stack, world.last = "staging", None
        for name in names:
            MORE[name](world)
            with simulation.Clone(world).in_advice():
                text = render_tracks(world.tracks())
            text += "\n" + (world.last.text if world.last else "")
            assert "Production" not in text, names
            commands += re.findall(r"(?:\S+ )?(?<![`\w])(?:ops|pulumi|kubectl) [-a-z][^&\n]*", text)
    assert len(commands) > 10
    assert [command for command in commands if "staging" not in command] == []
