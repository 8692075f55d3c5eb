"""How a release reaches production. `deploy` and `rollback` both come here.

a draft of the settings → preview → question → pulumi up → public URLs → the settings
                                    no: nothing     failed: the last good release
                                    is changed      comes back, with its settings
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from enum import IntEnum

from honeydue.config import digests
from honeydue.errors import OpsError
from honeydue.k3s.cluster import Cluster
from honeydue.kubernetes import jobs
from honeydue.kubernetes.logs import harmless
from ops.cluster import traffic, urls
from ops.cluster.operation import alone, break_pulumi_lock
from ops.pulumi.changes import IMAGES, RECORDED, RETAINED_HOSTS, Change, Config, take_back, write
from ops.pulumi.failures import UpdateError
from ops.pulumi.history import UNDO, PastRelease, way_back
from ops.pulumi.scope import EVERYTHING, Scope
from ops.pulumi.stack import Stack
from ops.pulumi.state import DEPLOYMENT, JOB, complete_state, has_another_commit, refresh_services
from ops.release import precautions, pruning
from ops.release.plan import Plan
from ops.release.rollout import Rollout, refuse_beside_a_lost_singleton
from ops.terminal import Clock, say
from ops.vendors import images


class Outcome(IntEnum):
    """The exit code."""

    DONE = 0
    UNCHANGED = 1
    ROLLED_BACK = 3
    FAILED = 4  # and production may be broken
    STILL_FAILING = 5  # done, but users get an error that they got before


@dataclass(frozen=True)
class Order:
    title: str  # "deploy 237c6b8", which stays in Pulumi's history
    change: Change  # of the settings
    scope: Scope = EVERYTHING
    postponed: Change = field(default_factory=dict)
    """Undoes the operator's edits outside of the scope, for this release only."""
    is_rollback: bool = False
    yes: bool = False
    dry_run: bool = False
    roll_back: bool = True
    canary: str = ""  # the Deployment that has one
    first: Callable[[Plan], None] = lambda _: None
    """Runs under the lock, before the first change. Its error stops everything."""


def apply(stack: Stack, order: Order) -> Outcome:
    cluster = stack.connect()
    if not order.dry_run:
        _complete_a_killed_run(stack, cluster, order)
    say(f"{order.title}, on the stack {stack.name}", "bold")
    if order.postponed:
        names = ", ".join(path.removeprefix("honeydue:") for path in order.postponed)
        say(f"These edits are no part of it, and wait for a deploy: {names}", "yellow")
    with stack.draft() as draft:
        write(draft, {**order.postponed, **order.change})
        if order.is_rollback:
            notes = precautions.of_a_rollback(draft, cluster)
        else:
            notes = precautions.of_a_deploy(draft)
        write(draft, notes)
        complete = replace(order, change={**order.change, **notes})
        plan = Plan.of(draft, order.scope)
        if not plan.steps:
            return _nothing_to_do(stack, complete)
        plan.show()
        if order.is_rollback and (hosts := notes[RETAINED_HOSTS]):
            say(f"  {'records':<8} of {', '.join(hosts)} stay, by {RETAINED_HOSTS}")
        if order.dry_run or not plan.agreed(f"{order.title}?", yes=order.yes):
            say("Nothing was changed.")
            return Outcome.DONE if order.dry_run else Outcome.UNCHANGED
        with alone(stack, order.title):
            stack.forget()
            if plan.is_current():
                return Attempt(stack, cluster, complete, plan).run()
    say("Somebody else has changed production meanwhile, so you are asked again.\n", "yellow")
    return apply(stack, replace(order, yes=False))


def _complete_a_killed_run(stack: Stack, cluster: Cluster, order: Order) -> None:
    """Its release may be in the cluster and not in the state. Then Pulumi would not replace it.
    Its `preDeploy` may still run."""
    state = stack.export()
    killed = state.get("pending_operations") or has_another_commit(state, cluster.all("Deployment"))
    gave_up = any(entry["type"] == JOB and entry.get("initErrors") for entry in state["resources"])
    if not (killed or gave_up) and all(map(jobs.has_ended, jobs.gates(cluster))):
        return
    with alone(stack, order.title):
        break_pulumi_lock(stack, force=False)
        jobs.wait_for_gates(cluster, say)
        refresh_services(stack)  # first, because `complete_state` clears the signs of the kill
        if killed:
            complete_state(stack)


def _nothing_to_do(stack: Stack, order: Order) -> Outcome:
    if not order.dry_run:
        write(stack, {**order.change, **_digests(stack)})  # a killed run has not written them
    if _failing(stack):
        say("Production has this already, but users get an error: python -m ops status")
        return Outcome.STILL_FAILING
    say("Nothing to do: production has this already.")
    return Outcome.DONE


@dataclass(frozen=True)
class Trouble:
    reason: str
    by_release: bool = False  # then a rollback helps
    reached_services: bool = True
    by_gate: bool = False  # a `preDeploy` has failed


class Attempt:
    """Everything that happens under the lock."""

    def __init__(self, stack: Stack, cluster: Cluster, order: Order, plan: Plan) -> None:
        self._stack, self._cluster, self._order, self._plan = stack, cluster, order, plan
        self._draft, self._clock = plan.draft, Clock()
        self._known_errors = _failing(stack)  # the URLs that fail before this release, too
        self._stopped = ""  # a singleton whose new pod has failed

    def run(self) -> Outcome:
        order, good = self._order, self._plan.good if self._order.roll_back else None
        refuse_beside_a_lost_singleton(self._cluster)
        order.first(self._plan)
        # Pulumi's history keeps the digests that run now, for a rollback.
        known = digests.of_setting(self._plan.config.get(IMAGES)) if order.is_rollback else {}
        write(self._draft, {IMAGES: known | _digests(self._stack).get(IMAGES, {}) or None})
        trouble = self._roll_out(order.title, end_early=bool(good), canary=order.canary)
        if not trouble:
            return self._keep()
        self._clock.say_once(f"{order.title} failed: {trouble.reason}", "red")
        if trouble.by_release and good:
            return self._roll_back(good, trouble)
        if not trouble.reached_services:
            if changes := ", ".join(dict.fromkeys(self._stack.changes)):
                return self._end(Outcome.FAILED, f"No service was changed, but these: {changes}.")
            return self._end(Outcome.UNCHANGED, "No service was changed.")
        self._save()
        return self._end(Outcome.FAILED, f"{self._name(self._plan.config)} was not rolled back.")

    def _roll_out(self, title: str, *, end_early: bool = False, canary: str = "") -> Trouble | None:
        """Runs `pulumi up`, which waits for the pods, and then asks the public URLs."""
        rollout = Rollout(self._draft, self._cluster, self._clock, end_early=end_early)
        try:
            with rollout.watched(canary_of=canary):
                self._draft.up(message=title, on_event=rollout.note, quiet=True)
        except OpsError as error:
            return _cause(rollout, error)
        except KeyboardInterrupt:
            back = f"python -m ops rollback{self._order.scope.option}"
            say(f"Stopped half way. Run the same again, or: {back}")
            raise
        finally:
            self._stopped = self._stopped or rollout.failed_singleton
        return self._ask_urls()

    def _ask_urls(self) -> Trouble | None:
        answers = urls.check(self._draft.outputs()["urls"], patience=urls.PATIENCE)
        for each in answers:
            if each.blocked:
                self._clock.say_once(f"{each.url} was not checked: {each.blocked}", "yellow")
        self._known_errors &= {answer.url for answer in answers if answer.wrong}
        new = [each for each in answers if each.wrong and each.url not in self._known_errors]
        if not new:
            return None
        by_release = any(each.by_application for each in new)
        return Trouble(f"{new[0].url}: {new[0].wrong}", by_release=by_release)

    def _keep(self) -> Outcome:
        runs = f"Production runs {self._name(self._plan.config)}"
        with suppress(OpsError):
            pruning.forget_gates(self._draft, self._cluster)
        if not self._save():
            return self._end(Outcome.FAILED, f"{runs}.")
        if self._known_errors:
            return self._end(Outcome.STILL_FAILING, f"{runs}, and users get an error, as before.")
        with suppress(OpsError):  # the next release tries it again
            pruning.prune(self._draft, self._cluster)
            images.prune(self._draft, self._cluster)
        return self._end(Outcome.DONE, f"{runs}.")

    def _roll_back(self, good: PastRelease, trouble: Trouble) -> Outcome:
        old, tried = self._name(good.config, "the previous settings"), self._plan.config
        self._clock.say_once(f"going back to {old}")
        try:
            jobs.wait_for_gates(self._cluster, say)
            back = way_back(self._plan.history, good, self._draft.config(secrets=True))
            write(self._draft, back)
            notes = precautions.of_a_rollback(self._draft, self._cluster)
            write(self._draft, notes)
            reason = trouble.reason.partition("\n")[0]
            again = self._roll_out(f"{UNDO}{self._order.title}: {reason}")
            back = {**back, **notes, **({} if again else _digests(self._draft))}
            if trouble.by_gate:  # The operator's edits stay, so the same deploy tries it again.
                back = {path: back[path] for path in back if path in RECORDED}
            take_back(self._stack, tried, back)
            pruning.forget_gates(self._draft, self._cluster)
        except OpsError as error:
            again = Trouble(str(error))
        if again:
            self._clock.say_once(f"the rollback failed too: {again.reason}", "red")
            return self._end(Outcome.FAILED, f"Production may still run {self._name(tried)}.")
        if trouble.by_gate:
            return self._end(Outcome.ROLLED_BACK, f"No service was changed. Production runs {old}.")
        return self._end(Outcome.ROLLED_BACK, f"Production runs {old} again.")

    def _name(self, config: Config, without_commit: str = "these settings") -> str:
        """`237c6b8`, or `9f3c2ab of web`."""
        scope = self._order.scope
        commit = scope.commit(config)
        return " of ".join(filter(None, (commit, scope.row))) if commit else without_commit

    def _save(self) -> bool:
        """Writes the release into the operator's own settings."""
        try:
            write(self._stack, {**self._order.change, **_digests(self._draft)})
        except OpsError as error:
            say(f"{self._stack.file.name} was not written: {error}\n  Then run this again.", "red")
            return False
        return True

    def _end(self, outcome: Outcome, line: str) -> Outcome:
        """The last line says what runs now, and what users have noticed."""
        with suppress(OpsError):
            if found := traffic.requests(self._cluster, self._clock.began):
                failed = sum(each.failed for each in found)
                line += f" Meanwhile {failed} of {len(found)} requests failed."
        if self._stopped:
            line += f" For a while, no pod of {self._stopped} ran."
        if outcome >= Outcome.FAILED:
            line += self._stack.addressed(" Next: python -m ops status")
        say(f"\n{line}", "green" if outcome == Outcome.DONE else "yellow")
        return outcome


def _cause(rollout: Rollout, error: OpsError) -> Trouble:
    errors = error.errors if isinstance(error, UpdateError) else []
    by_gate = rollout.began_gate and not rollout.begun
    if rollout.failed:
        return Trouble(
            rollout.failed, by_release=True, reached_services=not by_gate, by_gate=by_gate
        )
    for urn, text in errors:
        if DEPLOYMENT in urn:
            return Trouble(harmless(" ".join(text.split()))[:300], by_release=True)
        if f"{JOB}::" in urn:  # The program has logged its last lines (pre_deploy.py).
            said = next((text for _, text in errors if text.startswith("preDeploy")), text)
            lines = "\n      ".join(map(harmless, said.splitlines()))
            return Trouble(lines, by_release=True, reached_services=False, by_gate=True)
    last_lines = map(harmless, str(error).splitlines()[-10:])
    return Trouble("\n        ".join(last_lines), reached_services=bool(rollout.begun))


def _failing(stack: Stack) -> set[str]:
    """One error may be an accident, so each URL gets some time to answer well."""
    answers = urls.check(stack.outputs()["urls"], patience=urls.PATIENCE / 3)
    return {answer.url for answer in answers if answer.wrong}


def _digests(stack: Stack) -> Change:
    """The digests of the images that run. A rebuild finds them by the settings."""
    running = digests.of_outputs(stack.outputs())
    return {IMAGES: running} if running else {}
