"""Plays every sequence of two events, and some of three, and judges them as an operator would.

The real commands, planners and steps run against a fake cluster. Unlike test_invariants.py, the
oracle knows nothing of the history or the plan. It sees which pods serve, whether they work, which
secrets are in use, and each command's exit code and text. Its rules are:

A. A deploy that fails leaves no service worse than it found it.
B. Exit code 0, also of `ops status`, means that every service works.
C. No secret returns to an earlier value without DANGER and consent.
D. While good pods of api serve, a deploy gives bad ones no more than a canary. Kubernetes starts
   any replica that the deploy adds with the new code, so that one is a canary too.
E. If a release that works exists, the printed advice reaches it within three commands. If it
   refers to `ops releases`, a rollback to one of the listed revisions must work.
F. A fix that was serving does not vanish without a rollback, or DANGER and consent.
G. A one-off command runs code that is serving, with the secret of those pods. If no pod serves, or
   only a canary, it runs a release that has been deployed successfully. It may ask instead, if the
   pods differ or come from a deploy that has not succeeded.
H. No command reports a manual change, unless the operator has made one to that object.
"""

from __future__ import annotations

import copy
import json
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cache, partial
from typing import Final
from unittest import mock

import pytest

from tests.support.fake_night import SERVICES, WORKS, Night, Saved
from tests.support.fake_production import FakeProduction
from tests.support.fake_pulumi import secure
from tests.support.texts import rows

BROKEN, PARTLY, FULLY = range(3)
_ADVISED: Final = re.compile(
    r"\bops ((?:rollback|repair|status|releases|deploy)(?: \d+| --[\w-]+)*)"
)
_CHOICE: Final = "choose one of these"
_VARIABLE: Final = "honeydue:environment.FEATURE"
_HEADERS: Final = [{"headers": {"frameDeny": True}}]
_CONSENT: Final = "HONEYDUE_ALLOW_DANGER=1"
_MANUAL_CHANGE: Final = re.compile(
    r"manual change to |its manual change|changed manually|missing from the cluster"
)
"""The words of a report. Advice that only allows for a manual change has others."""


@dataclass
class Memory:
    """What the operator has seen so far."""

    releases: list[str] = field(default_factory=list)
    """The commits that were deployed successfully."""
    secrets: dict[str, int] = field(default_factory=dict)
    """The number of the secret that was last seen in each place, such as `SECRET_KEY in api`."""
    fixes: set[str] = field(default_factory=set)
    """The commits whose last deploy has succeeded or was killed."""
    applied: set[tuple[str, int]] = field(default_factory=set)
    """Each commit and `SECRET_KEY` that a command has applied without rejecting them."""
    changed_manually: set[str] = field(default_factory=set)
    """The services on which the operator has used kubectl."""
    text: str = ""
    """The last command's output, unless something has happened since."""
    violations: list[str] = field(default_factory=list)


class Operator:
    """Runs commands, and notes each violation of a rule."""

    def __init__(self, night: Night) -> None:
        self.night = night
        self.memory = Memory()
        self._returned: set[str] = set()
        self._most_bad_pods = 0
        night.cluster.watch = self._look

    def save(self) -> Callable[[], None]:
        production, memory = self.night.save(), copy.deepcopy(self.memory)

        def restore() -> None:
            self.night.restore(production)
            self.memory = copy.deepcopy(memory)

        return restore

    # What can be seen

    def health(self, name: str) -> int:
        pods = self.night.serving(name)
        good = [pod for pod in pods if pod.behaviour == WORKS]
        if not good:
            return BROKEN
        return FULLY if good == pods else PARTLY

    def unhealthy(self) -> list[str]:
        running = [name for name in SERVICES if not self.night.is_stopped(name)]
        return [name for name in running if self.health(name) != FULLY]

    def _bad_pods(self) -> int:
        return sum(pod.behaviour != WORKS for pod in self.night.serving("api"))

    def _fixes(self) -> dict[str, str]:
        """Return the fix that all pods of each service run, if they work."""
        healthy = [name for name in SERVICES if self.health(name) == FULLY]
        commits = {name: {pod.commit for pod in self.night.serving(name)} for name in healthy}
        fixes = {name: own.pop() for name, own in commits.items() if len(own) == 1}
        return {name: commit for name, commit in fixes.items() if commit in self.memory.fixes}

    def _has_lost(self, name: str, fix: str) -> bool:
        pods = self.night.serving(name)
        return bool(pods) and all(self.night.lost(fix, pod.commit) for pod in pods)

    def _look(self) -> None:
        """A service has a secret once all of its ready pods have it. A canary does not count."""
        self._most_bad_pods = max(self._most_bad_pods, self._bad_pods())
        self._note("USERS in the route", self.night.password)
        for name in SERVICES:
            if keys := [pod.key for pod in self.night.serving(name)]:
                self._note(f"SECRET_KEY in {name}", min(keys))

    def _look_at_the_file(self) -> None:
        for name, number in self.night.secrets_in_the_file().items():
            self._note(f"{name} in the stack file", number)

    def _note(self, place: str, number: int) -> None:
        if number < self.memory.secrets.get(place, 0):
            self._returned.add(place)
        self.memory.secrets[place] = number

    # Commands

    def run(self, command: str, *, is_a_deploy: bool = False, canaries: int = 1) -> int | None:
        """Run `pulumi up` or an `ops` command, let the cluster settle, and judge the result."""
        night, found = self.night, self.memory.violations
        code: int | None
        before, bad_pods = {name: self.health(name) for name in SERVICES}, self._bad_pods()
        fixes = self._fixes()
        self._look_at_the_file()
        self._returned, self._most_bad_pods = set(), 0
        if command.endswith("pulumi up"):
            code, self.memory.text = night.pulumi_up(*command.split()[:-2])
        else:
            code, self.memory.text = night.ops(f"{command} --yes")
        night.cluster.settle()
        self._look_at_the_file()

        if code in (0, 5):  # With 5, a service fails, but not by the fault of this change.
            for name in SERVICES:
                self.memory.applied |= {(pod.commit, pod.key) for pod in night.serving(name)}
        if is_a_deploy and code:
            worse = [name for name in SERVICES if self.health(name) < before[name]]
            found += [f"A: {name} is worse" for name in worse]
        if code == 0:
            found += [f"B: exit code 0, but {name} fails" for name in self.unhealthy()]
        has_consent = _CONSENT in command or "--allow-danger" in command
        announcement = self.memory.text.partition("error: ")[0]
        for place in sorted(self._returned):
            is_announced = re.search(f"DANGER: .*{place.split()[0]}", announcement)
            if code is not None and not (is_announced and has_consent):
                found.append(f"C: an earlier {place}")
        for name, fix in fixes.items():
            is_announced = re.search(f"DANGER: .*{name}.* (will|may) lose .*{fix}", announcement)
            is_excused = command.startswith("rollback") or (is_announced and has_consent)
            is_retried = fix in command  # Its own deploy may reject it.
            if code is not None and self._has_lost(name, fix) and not (is_excused or is_retried):
                found.append(f"F: {name} has lost {fix}")
        has_spread = self._most_bad_pods > max(bad_pods, canaries)
        if is_a_deploy and before["api"] != BROKEN and has_spread:
            found.append("D: a bad api got more than a canary")
        self._judge_manual_changes(self.memory.text)
        return code

    def status(self) -> str:
        code, text = self.night.ops("status")
        if code == 0:
            self.memory.violations += [f"B: healthy, but {name} fails" for name in self.unhealthy()]
        self._judge_manual_changes(text)
        return text

    def _judge_manual_changes(self, text: str) -> None:
        """Apply rule H."""
        for line in filter(_MANUAL_CHANGE.search, text.splitlines()):
            if not any(name in line for name in self.memory.changed_manually):
                self.memory.violations.append(f"H: {line.strip()}")

    def judge_one_off_commands(self) -> None:
        """Apply rule G. Without a terminal, a question is a refusal."""
        for name in SERVICES:
            with mock.patch("honeydue.ops.commands.run.run_once", return_value=0) as run_once:
                _, text = self.night.ops(f"run {name} -- fix")
            serving = {(pod.commit, pod.key) for pod in self.night.serving(name)}
            if self.night.cluster.deployments[name].spec.get("paused"):
                canary = self.night.declared_commit(name)
                serving = {(commit, key) for commit, key in serving if commit != canary}
            if not run_once.called:
                if len(serving) < 2 and serving <= self.memory.applied:
                    self.memory.violations.append(f"G: {name} runs no command: {text}")
                continue
            (container,) = run_once.call_args.args[2].containers
            commit, key = container.image.partition(":")[2], int(container.env[0].value)
            is_right = (commit, key) in (serving or self.memory.applied)
            if not (is_right and commit in text):
                self.memory.violations.append(f"G: a command of {name} runs {commit}")

    def judge_the_advice(self) -> None:
        """Apply rule E, both to the last command's advice and to that of `ops status`."""
        if not self.unhealthy():
            return
        texts = {"status": self.status(), "the command": self.memory.text}
        if not any(map(self._works, self.memory.releases)):
            return
        # The same command leads to the same end, so it is followed only once.
        heals = cache(partial(self._heals, left=3))
        for source, text in texts.items():
            commands = _commands(text)
            if commands == ("status",):
                commands = _commands(texts["status"])
            if text and not any(map(heals, _cheapest_first(commands))):
                listed = " | ".join(commands) or "nothing"
                self.memory.violations.append(f"E: {source} advises {listed}")

    def _heals(self, command: str, left: int) -> bool:
        """Return True if the command heals production, or its advice does. Then undo all that."""
        if not left or command.startswith(("status", "deploy")):  # A fix may not exist yet.
            return False
        if command == "releases":  # The operator chooses a revision, and consents to its dangers.
            numbers = self._listed_revisions_that_work()
            return any(self._heals(f"rollback {number} --allow-danger", 1) for number in numbers)
        restore = self.save()
        self.run(command)
        works = not self.unhealthy()
        if not works and left > 1:
            following = _commands(self.memory.text)
            if following in ((), ("status",)):
                following = _commands(self.status())
            works = any(self._heals(own, left - 1) for own in _cheapest_first(following))
        found = self.memory.violations
        restore()
        self.memory.violations = found
        return works

    def _listed_revisions_that_work(self) -> list[int]:
        listed = json.loads(self.night.ops("releases --json")[1])
        deployed = [revision for revision in listed if revision["status"] == "deployed"]
        return [revision["number"] for revision in deployed if self._works(revision["commit"])]

    def _works(self, commit: str) -> bool:
        return all(self.night.behaviour(name, commit) == WORKS for name in SERVICES)


def _cheapest_first(commands: Sequence[str]) -> list[str]:
    """A listed revision usually takes one command, which saves CPU time."""
    return sorted(commands, key=lambda command: command != "releases")


def _commands(text: str) -> tuple[str, ...]:
    """Return the advised `ops` commands: all of a choice, and otherwise the first."""
    fixes = re.split(r"^ +fix:? ", text, flags=re.MULTILINE)[1:]
    advice = re.split(r"\n(?! )", fixes[-1])[0] if fixes else ""
    commands = _ADVISED.findall(advice)
    if _CHOICE in advice:
        return tuple(command for command in dict.fromkeys(commands) if command != "status")
    return tuple(commands[:1])


# The events. The operator consents to every danger, which rule C then requires to be announced.


def deploy(
    operator: Operator, *, rotates: str = "", step: str = "", killed_at: str = "", **code: str
) -> None:
    night = operator.night
    if rotates:
        night.rotate(rotates)
    night.faults.step, night.faults.killed_at = step, killed_at
    commit = night.commit(**code)
    exit_code = operator.run(f"deploy {commit} --allow-danger", is_a_deploy=True)
    if exit_code == 0:
        operator.memory.releases.append(commit)
    if not exit_code:
        operator.memory.fixes.add(commit)


def deploy_a_branch(operator: Operator) -> None:
    """The operator forgets to merge it."""
    deploy(operator)
    operator.night.faults.branches |= {f"c{operator.night.commits:06}"}


def pulumi_up(operator: Operator, *, rotates: str = "", **code: str) -> None:
    """Without `code`, this applies the stack file as it is. It consents only if it is refused."""
    if rotates:
        operator.night.rotate(rotates)
    if code:
        operator.night.prod.edit({"honeydue:release": operator.night.commit(**code)})
    faults, before = operator.night.faults, list(operator.night.prod.pulumi.resources)
    operator.run("pulumi up", is_a_deploy=True)
    if advised := re.search(f"to proceed anyway: ({_CONSENT} pulumi up)", operator.memory.text):
        assert operator.night.prod.pulumi.resources == before, "a refusal changes nothing"
        operator.night.faults = faults
        operator.run(advised[1], is_a_deploy=True)
        assert "need your approval" not in operator.memory.text


def change_the_host(operator: Operator) -> None:
    operator.night.prod.edit({"honeydue:services.api.hosts": [f"api{operator.night.commits}"]})
    deploy(operator, worker="crashes")


def change_a_variable(operator: Operator) -> None:
    operator.night.prod.edit({_VARIABLE: f"v{operator.night.commits}"})
    deploy(operator, api="crashes")


def fail_to_migrate(operator: Operator) -> None:
    operator.night.prod.edit({"honeydue:services.api.preDeploy": ["migrate"]})
    deploy(operator, step="migration")


def mistype_the_database(operator: Operator) -> None:
    """The operator notices the mistake at once, and corrects the stack file."""
    prod, setting = operator.night.prod, "honeydue:environment.DB_HOST"
    correct = prod.setting(setting)
    prod.edit({setting: "db.vendor.nte"})
    operator.night.faults.step = "backup"
    pulumi_up(operator, api=WORKS)
    prod.edit({setting: correct})


def stop_the_worker(operator: Operator) -> None:
    operator.night.stop("worker")
    operator.memory.changed_manually.add("worker")
    operator.night.cluster.settle()
    operator.memory.text = ""


def scale_api(operator: Operator) -> None:
    replicas = "honeydue:services.api.replicas"
    operator.night.prod.edit({replicas: operator.night.prod.setting(replicas) + 1})
    operator.run("deploy --settings-only --allow-danger", is_a_deploy=True, canaries=2)


def roll_back(operator: Operator, killed_at: str = "", **code: str) -> None:
    operator.night.faults.killed_at = killed_at
    operator.night.faults.of_the_target = next(iter(code.items()), None)
    operator.run("rollback --allow-danger")


def paste_the_advice(operator: Operator) -> None:
    advised = _commands(operator.memory.text or operator.status())
    for command in advised:
        if command.startswith(("rollback", "repair")):
            operator.run(f"{command} --allow-danger")
            return


def start_to_fail(operator: Operator, name: str, behaviour: str) -> None:
    operator.night.break_code(name, operator.night.declared_commit(name), behaviour)
    operator.memory.text = ""


def undo_the_worker(operator: Operator) -> None:
    """Whatever this does to a secret is the operator's own doing."""
    operator.night.undo("worker")
    operator.memory.changed_manually.add("worker")
    operator.night.cluster.settle()
    operator.memory.text = ""


Event = Callable[[Operator], object]
_DEPLOYS: Final[dict[str, Callable[..., None]]] = {
    "good": deploy,
    "no build": partial(deploy, step="build"),
    "no backup": partial(deploy, step="backup"),
    "api 500": partial(deploy, api="answers-500"),
    "worker crashes": partial(deploy, worker="crashes"),
    "api 500, killed": partial(deploy, api="answers-500", killed_at="api: canary"),
    "good, killed": partial(deploy, killed_at="worker is rolled out"),
    "worker crashes, killed": partial(deploy, worker="crashes", killed_at="worker: new pods"),
}
EVENTS: Final[dict[str, Event]] = {
    **{f"deploy ({name})": event for name, event in _DEPLOYS.items()},
    **{
        f"rotate ({name})": partial(own, rotates="SECRET_KEY")
        for name, own in _DEPLOYS.items()
        if name != "no build"  # Like a failed backup, it changes no pod.
    },
    "deploy (a forgotten branch)": deploy_a_branch,
    "rotate the password (no backup)": partial(deploy, rotates="USERS", step="backup"),
    "rotate with pulumi up (api 500)": partial(pulumi_up, rotates="SECRET_KEY", api="answers-500"),
    "pulumi up": pulumi_up,
    "change the host (worker crashes)": change_the_host,
    "change a variable (api crashes)": change_a_variable,
    "migrate (it fails)": fail_to_migrate,
    "mistype the database": mistype_the_database,
    "stop worker": stop_the_worker,
    "repair": lambda operator: operator.run("repair --allow-danger"),
    "scale api": scale_api,
    "worker starts to crash": partial(start_to_fail, name="worker", behaviour="crashes"),
    "api starts to fail": partial(start_to_fail, name="api", behaviour="answers-500"),
    "undo worker": undo_the_worker,
    "paste the advice": paste_the_advice,
    "rollback": roll_back,
    "rollback (api crashes)": partial(roll_back, api="crashes"),
    "rollback (worker crashes)": partial(roll_back, worker="crashes"),
    "rollback (killed)": partial(roll_back, killed_at="worker: new pods"),
}
PAIRS: Final = (
    ("worker starts to crash", "undo worker"),
    ("worker starts to crash", "deploy (no build)"),
    ("worker starts to crash", "deploy (good, killed)"),
    ("worker starts to crash", "rollback (worker crashes)"),
    ("api starts to fail", "rollback (killed)"),
    ("api starts to fail", "deploy (worker crashes, killed)"),
    ("rotate (good, killed)", "worker starts to crash"),
)
"""The beginnings that every event also follows, as the third."""


_beginnings: Final[list[tuple[Saved, Memory]]] = []
"""The three releases, once a test has deployed them. They take as long as a typical test."""


@pytest.fixture
def operator(prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> Operator:
    """Provide the operator of a production that has had three good releases."""
    operator = Operator(night := Night(prod, monkeypatch))
    if _beginnings:
        production, memory = _beginnings[0]
        night.take_over(production)
        operator.memory = copy.deepcopy(memory)
        return operator
    prod.edit({"honeydue:release": (first := night.commit())})
    assert operator.run("pulumi up") == 0
    operator.memory.releases.append(first)
    for _ in range(2):
        deploy(operator)
    assert (len(operator.memory.releases), operator.memory.violations) == (3, [])
    _beginnings.append((night.save(), copy.deepcopy(operator.memory)))
    return operator


def play(operator: Operator, name: str) -> list[str]:
    """Return the violations of one more event."""
    operator.memory.violations = []
    EVENTS[name](operator)
    operator.judge_one_off_commands()
    operator.judge_the_advice()
    return list(dict.fromkeys(operator.memory.violations))


def continuations(operator: Operator, beginning: Sequence[str]) -> Iterator[str]:
    """Yield the violations of `beginning`, and of each event that may follow it."""
    for name in beginning[:-1]:
        EVENTS[name](operator)
    story = "; ".join(beginning)
    yield from (f"{story} => {found}" for found in play(operator, beginning[-1]))
    restore = operator.save()
    for name in EVENTS:
        restore()
        yield from (f"{story}; {name} => {found}" for found in play(operator, name))


@pytest.mark.simulation
@pytest.mark.parametrize(
    "story",
    [
        "rollback (api crashes); deploy (api 500)",
        "rollback (killed); rotate (worker crashes)",
        "rollback (worker crashes)",
        "change a variable (api crashes); change a variable (api crashes)",
        "rotate (api 500, killed); change a variable (api crashes)",
        "deploy (a forgotten branch); deploy (good)",
        "deploy (good, killed); pulumi up",
        "deploy (worker crashes, killed); change the host (worker crashes)",
        "worker starts to crash; undo worker; deploy (worker crashes)",
        "worker starts to crash; deploy (no build)",
        "worker starts to crash; deploy (api 500, killed)",
        "rotate (worker crashes); rollback",
        "rotate with pulumi up (api 500); undo worker",
        "rotate the password (no backup); paste the advice",
        "change the host (worker crashes); deploy (api 500)",
        "api starts to fail; rollback (killed); pulumi up",
        "api starts to fail; deploy (worker crashes, killed); pulumi up",
        "api starts to fail; deploy (worker crashes, killed); change the host (worker crashes)",
        "worker starts to crash; deploy (good, killed); deploy (no build)",
        "rotate (good, killed); worker starts to crash; deploy (worker crashes)",
    ],
)
def test_a_second_failure_breaks_no_rule(operator: Operator, story: str) -> None:
    assert [found for name in story.split("; ") for found in play(operator, name)] == []


def after(operator: Operator, story: str) -> str:
    """Play the events, and return the last command's output."""
    for name in story.split("; "):
        EVENTS[name](operator)
    return operator.memory.text


@pytest.mark.parametrize("before", ["deploy (good)", "deploy (api 500, killed)"])
def test_a_failed_deploy_of_a_variable_is_rolled_back_without_consent(
    operator: Operator, before: str
) -> None:
    after(operator, before)
    for value in ("on", "off"):
        operator.night.prod.edit({_VARIABLE: value})
        assert operator.run(f"deploy {operator.night.commit(api='crashes')}") == 3
        assert "DANGER" not in operator.memory.text
        assert not operator.unhealthy()


def test_a_new_secret_of_a_failed_deploy_is_shipped_with_the_fix_without_consent(
    operator: Operator,
) -> None:
    night = operator.night
    night.prod.edit({"honeydue:services.api.secrets": "all"})
    night.prod.edit({"honeydue:services.api.middlewares": _HEADERS})  # So api keeps its new pods.
    night.prod.edit({"honeydue:secrets.STRIPE_KEY": secure("a-new-secret-of-today")})
    assert operator.run(f"deploy {night.commit(worker='crashes')}") == 3
    assert "api was not put back" in operator.memory.text
    assert operator.run(f"deploy {night.commit()} --dry-run") == 0
    assert "DANGER" not in operator.memory.text


@pytest.mark.simulation
@pytest.mark.parametrize("hotfix", [deploy, pulumi_up])
def test_a_failed_hotfix_says_that_it_has_kept_an_undo(
    operator: Operator, hotfix: Callable[..., None]
) -> None:
    after(operator, "worker starts to crash; undo worker")
    hotfix(operator, worker="crashes")
    text = operator.memory.text
    assert not operator.unhealthy()
    assert re.search("worker +up, and keeps its manual change", text)
    assert "Production runs revision 3 (c000003), except for worker." in text
    assert "will now be rolled back" not in text
    assert rows(text[text.index("error: ") :]) < 24, text

    assert operator.run("deploy --settings-only") == 1, "that would undo the undo"
    assert "rollback 2" in _commands(text)
    assert operator.run("rollback 2 --allow-danger") == 0
    assert not operator.memory.violations


@pytest.mark.simulation
@pytest.mark.parametrize("hotfix", [deploy, pulumi_up])
def test_a_return_to_an_abandoned_release_offers_an_earlier_revision(
    operator: Operator, hotfix: Callable[..., None]
) -> None:
    after(operator, "worker starts to crash; undo worker; deploy (worker crashes, killed)")
    hotfix(operator, worker="crashes")
    assert re.search("worker +DOWN", operator.memory.text)
    assert {"rollback 2", "releases"} <= set(_commands(operator.memory.text))


@pytest.mark.simulation
@pytest.mark.parametrize("hotfix", [deploy, pulumi_up])
def test_a_failed_hotfix_does_not_start_a_release_that_the_operator_had_stopped(
    operator: Operator, hotfix: Callable[..., None]
) -> None:
    after(operator, "stop worker")
    hotfix(operator, worker="crashes")
    assert operator.night.is_stopped("worker")
    assert re.search("worker +DOWN: it is stopped", operator.memory.text)


def test_a_refused_pulumi_up_keeps_an_undo(operator: Operator) -> None:
    after(operator, "worker starts to crash; undo worker")
    operator.night.prod.edit({"honeydue:release": operator.night.commit()})
    assert operator.run("pulumi up") == 1
    assert "DANGER: a manual change to worker" in operator.memory.text
    assert operator.night.declared_commit("worker") == "c000002"


def test_the_way_around_a_failed_backup_keeps_the_consent(operator: Operator) -> None:
    after(operator, "undo worker")
    operator.night.faults.step = "backup"
    pulumi_up(operator, api=WORKS)
    (advised,) = re.findall("HONEYDUE_NO_BACKUP=1 .*", operator.memory.text)
    operator.night.faults.step = "backup"
    assert operator.run(advised) == 0


def test_a_release_to_which_a_rollback_has_failed_is_skipped(operator: Operator) -> None:
    after(operator, "rollback (worker crashes); deploy (good); api starts to fail")
    assert "if it began with revision 5 (c000004)" in operator.status()
    assert "ops rollback 1" in operator.status()
    assert operator.run("rollback") == 0
    assert operator.night.declared_commit("worker") == "c000001"
    assert re.search(r"skips +revision 2 \(c000002\), because a rollback", operator.memory.text)


@pytest.mark.simulation
@pytest.mark.parametrize("command", ["repair", "deploy c000009 --allow-danger"])
def test_no_other_failure_makes_a_rollback_skip_a_release(operator: Operator, command: str) -> None:
    """Its worker crashes only for a while, as during an outage of the database."""
    after(operator, "undo worker")
    for commit in ("c000003", "c000009"):  # So the automatic rollback fails too.
        operator.night.break_code("worker", commit, "crashes")
    assert operator.run(command) == 4
    operator.night.break_code("worker", "c000003", WORKS)
    after(operator, "deploy (good)")

    assert operator.run("rollback") == 0

    assert operator.night.declared_commit("worker") == "c000003"
    assert "skips" not in operator.memory.text


@pytest.mark.simulation
@pytest.mark.parametrize("hotfix", [deploy, pulumi_up])
def test_a_failed_hotfix_does_not_bring_back_the_key_that_a_killed_rotation_replaced(
    operator: Operator, hotfix: Callable[..., None]
) -> None:
    after(operator, "rotate (good, killed); worker starts to crash")
    hotfix(operator, worker="crashes")
    assert (operator.night.serving("worker"), operator.memory.violations) == ([], [])
    assert re.search("worker +DOWN", operator.memory.text)


@pytest.mark.simulation
@pytest.mark.parametrize("secret", ["USERS", "ADDED"])
def test_a_retry_puts_back_a_worker_whose_own_secrets_were_not_replaced(
    operator: Operator, secret: str
) -> None:
    if secret == "ADDED":
        operator.night.prod.edit({"honeydue:services.worker.secrets": ["SECRET_KEY", secret]})
    deploy(operator, rotates=secret, worker="crashes", killed_at="worker: new pods")
    pulumi_up(operator, worker="crashes")
    assert (operator.unhealthy(), operator.memory.violations) == ([], [])


@pytest.mark.simulation
def test_a_retry_keeps_the_pods_that_have_healed_a_service(operator: Operator) -> None:
    after(operator, "api starts to fail")
    deploy(operator, killed_at="api is rolled out")
    after(operator, "worker starts to crash")

    assert operator.run("deploy c000004", is_a_deploy=True) == 4

    assert (operator.unhealthy(), operator.memory.violations) == ([], [])
    assert "DANGER: api will lose the pods of the unfinished revision 4" in operator.memory.text


def test_the_advised_rollback_asks_before_it_removes_a_hotfix(operator: Operator) -> None:
    after(operator, "api starts to fail; deploy (worker crashes, killed)")
    danger = "DANGER: api will lose the pods of the unfinished revision 4"

    assert operator.run("deploy c000004", is_a_deploy=True) == 4
    assert danger in operator.memory.text
    (advised,) = _commands(operator.status())
    assert operator.run(advised) == 1
    assert danger in operator.memory.text

    assert (operator.unhealthy(), operator.memory.violations) == ([], [])
    assert operator.run("rollback 2") == 0


@pytest.mark.parametrize("way_out", ["to finish that deploy", "to undo that deploy"])
def test_no_command_removes_an_interrupted_fix_without_consent(
    operator: Operator, way_out: str
) -> None:
    after(operator, "deploy (good, killed)")
    for command in ("pulumi up", "repair", "deploy --settings-only"):
        assert operator.run(command) == 1
        assert "may lose the pods of the unfinished revision 4" in operator.memory.text
    (advised,) = re.findall(f"{way_out}: ops (.*)", operator.memory.text)
    assert (operator.run(advised), operator.memory.violations) == (0, [])


@pytest.mark.parametrize("story", ["deploy (api 500, killed)", "rotate with pulumi up (api 500)"])
def test_a_canary_or_rejected_code_leaves_without_consent(operator: Operator, story: str) -> None:
    after(operator, story)
    assert operator.run("deploy --settings-only") == 0


def test_the_cause_of_a_failure_follows_its_rollback(operator: Operator) -> None:
    text = after(operator, "deploy (worker crashes)")
    error = text[text.index("error: worker") :]
    assert "and was rolled back" in error
    assert "roll back to" not in error
    assert rows(error) < 24


def test_a_failure_says_that_no_migration_was_reverted_once_new_code_has_started(
    operator: Operator,
) -> None:
    assert "migration was reverted" not in after(operator, "deploy (no backup)")
    pulumi_up(operator, api="answers-500")
    assert "no migration was reverted" in operator.memory.text


@pytest.mark.parametrize(
    "story",
    ["rotate with pulumi up (api 500); rotate (worker crashes)", "rotate the password (no backup)"],
)
def test_the_health_is_unknown_while_a_part_of_a_failed_deploy_is_live(
    operator: Operator, story: str
) -> None:
    after(operator, story)
    assert not operator.unhealthy()
    assert "prod: unknown" in operator.status()


@pytest.mark.simulation
@pytest.mark.parametrize("beginning", [*((name,) for name in EVENTS), *PAIRS], ids="; ".join)
def test_no_continuation_breaks_a_rule(operator: Operator, beginning: Sequence[str]) -> None:
    assert list(continuations(operator, beginning)) == []
