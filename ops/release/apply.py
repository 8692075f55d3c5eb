"""How a release reaches production. `deploy` and `rollback` both come here.

a draft of the settings → preview → question → pulumi up → public URLs → the settings
                                    no: nothing     failed: the last good release
                                    is changed      comes back, with its settings
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import dataclass, field, replace
from enum import IntEnum
from urllib.parse import urlsplit

from honeydue.clients import jobs, urls
from honeydue.clients.cluster import Cluster
from honeydue.clients.log_lines import sanitize
from honeydue.config import digests
from honeydue.errors import OpsError
from ops.cluster import drift, traffic
from ops.lock import Lock, Operation, acquire_lock, break_cluster_lock, break_pulumi_lock
from ops.pulumi.changes import IMAGES, RECORDED, RETAINED_HOSTS, Change, Config, take_back, write
from ops.pulumi.failures import UpdateError
from ops.pulumi.history import (
    UNDO,
    PastRelease,
    first_of_the_last,
    forget_errors,
    record_errors,
    updates,
    way_back,
)
from ops.pulumi.scope import EVERYTHING, Scope
from ops.pulumi.stack import Stack
from ops.pulumi.state import DEPLOYMENT, JOB, complete_state, pending_types, refresh_jobs
from ops.release import exclusions, precautions, pruning
from ops.release.plan import Plan, changing
from ops.release.rollout import Rollout, require_no_singleton_on_lost_node
from ops.terminal import Clock, say
from ops.vendors import images
from ops.vendors.inventory import VENDORS, require_vendors


class Outcome(IntEnum):
    """The exit code."""

    DONE = 0
    UNCHANGED = 1
    ROLLED_BACK = 3
    FAILED = 4  # and production may be broken
    STILL_FAILING = 5  # done, but users get an error that they got before


@dataclass(frozen=True)
class ReleaseRequest:
    """What `deploy` or `rollback` asks `apply` to do."""

    title: str  # "deploy 237c6b8", which stays in Pulumi's history
    command: str  # "deploy 237c6b8 --canary", which goes on with it after a kill
    change: Change  # of the settings
    scope: Scope = EVERYTHING
    postponed: Change = field(default_factory=dict)
    """Undoes the operator's edits outside of the scope, for this release only."""
    target: PastRelease | None = None
    """Of a rollback: the release that comes back."""
    yes: bool = False
    dry_run: bool = False
    roll_back: bool = True
    canary: str = ""  # the Deployment that has one
    first: Callable[[Plan], None] = lambda _: None
    """Runs under the lock, before the first change. Its error stops everything."""


def begin(stack: Stack, *, dry_run: bool, break_lock: bool) -> Operation | None:
    """Refuses while another command runs. Returns the one that was killed, if there is one."""
    if dry_run:
        return Operation.of(stack)
    killed = break_cluster_lock(stack, force=break_lock)
    if killed or break_lock or pending_types(stack.state()):
        break_pulumi_lock(stack, force=break_lock)
        stack.forget()  # It may have waited for a run.
    return killed


def apply(stack: Stack, request: ReleaseRequest, recorded: Sequence[PastRelease]) -> Outcome:
    """`recorded`: the stack's `updates`, with their secrets."""
    cluster = stack.connect()
    if not request.dry_run:
        _wait_for_an_earlier_pre_deploy(stack, cluster, request)
    say(f"{request.title}, on the stack {stack.name}", "bold")
    if request.postponed:
        names = ", ".join(path.removeprefix("honeydue:") for path in request.postponed)
        say(f"These edits are no part of it, and wait for a deploy: {names}", "yellow")
    with stack.draft() as draft:
        write(draft, {**request.postponed, **request.change})
        if request.target:
            notes = precautions.for_rollback(draft, cluster)
        else:
            notes = precautions.for_deploy(draft)
        write(draft, notes)
        complete = replace(request, change={**request.change, **notes})
        plan = _plan(draft, cluster, request, recorded)
        if plan.is_empty and not (request.target and exclusions.missing_records(draft)):
            return _nothing_to_do(stack, complete, plan)
        plan.show()
        if request.target and (hosts := notes[RETAINED_HOSTS]):
            say(f"  {'records':<8} of {', '.join(hosts)} stay, by {RETAINED_HOSTS}")
        if not request.dry_run:
            require_vendors(draft, [step.type for step in plan.steps or ()])
        if request.dry_run or not plan.agreed(f"{request.title}?", yes=request.yes):
            say("Nothing was changed.")
            return Outcome.DONE if request.dry_run else Outcome.UNCHANGED
        back = request.target or plan.good
        with acquire_lock(stack, request.command, back.at.isoformat() if back else "") as lock:
            if plan.is_current():
                return Attempt(stack, lock, complete, plan).run()
    say("Somebody else has changed production meanwhile, so you are asked again.\n", "yellow")
    stack.forget()
    return apply(stack, replace(request, yes=False), updates(stack, secrets=True))


def _plan(
    draft: Stack, cluster: Cluster, request: ReleaseRequest, recorded: Sequence[PastRelease]
) -> Plan:
    """A rollback to another release has no preview: that release has run before, no vendor's
    resource can change, and users wait."""
    config, steps = draft.config(secrets=True), None
    with ThreadPoolExecutor() as pool:
        drifts = pool.submit(drift.compare, draft, cluster)
        if not request.target:
            steps = changing(draft.preview(quiet=True))
        elif request.dry_run or recorded[0].is_like(config):
            with exclusions.without_vendors(draft) as excluded:
                steps = changing(draft.preview(quiet=True, exclude=excluded))
    return Plan(draft, config, steps, drifts.result(), recorded, request.scope)


def _wait_for_an_earlier_pre_deploy(
    stack: Stack, cluster: Cluster, request: ReleaseRequest
) -> None:
    """The `preDeploy` of a killed run may still run. Pulumi does not know how it ends."""
    entries = stack.state()["resources"]
    gave_up = any(entry["type"] == JOB and entry.get("initErrors") for entry in entries)
    if gave_up or not all(map(jobs.has_ended, jobs.pre_deploy_jobs(cluster))):
        with acquire_lock(stack, f"{request.command.split()[0]} that waits for a preDeploy"):
            break_pulumi_lock(stack, force=False)
            jobs.wait_for_pre_deploy(cluster, say)
            refresh_jobs(stack)


def _complete_a_killed_run(stack: Stack, request: ReleaseRequest) -> None:
    """Clears Pulumi's pending operations. The plugin takes over what they have left in the
    cluster. A rollback leaves those at a vendor to `repair`."""
    pending = pending_types(stack.state())
    if not any(type_.startswith(VENDORS) for type_ in pending):
        if pending:
            stack.replace_state(stack.export())
    elif not request.target:
        complete_state(stack)


def _nothing_to_do(stack: Stack, request: ReleaseRequest, plan: Plan) -> Outcome:
    failing = _failing(stack)
    if not request.dry_run:
        with acquire_lock(stack, request.command) as lock:
            lock.killed = None  # Nothing of it is left to do.
            _complete_a_killed_run(stack, request)
            write(stack, {**request.change, **_digests(stack)})  # a killed run has not written them
            if plan.updates and not failing:
                forget_errors(stack, plan.updates[0])
    if failing:
        say("Production has this already, but users get an error: ops status")
        return Outcome.STILL_FAILING
    say("Nothing to do: production has this already.")
    return Outcome.DONE


@dataclass(frozen=True)
class Failure:
    """Why a rollout has failed, and how far it got."""

    reason: str
    by_release: bool = False  # then a rollback helps
    reached_services: bool = True
    by_pre_deploy: bool = False  # a `preDeploy` has failed


class Attempt:
    """Everything that happens under the lock."""

    def __init__(self, stack: Stack, lock: Lock, request: ReleaseRequest, plan: Plan) -> None:
        self._stack, self._lock, self._request, self._plan = stack, lock, request, plan
        self._cluster, self._draft, self._clock = lock.cluster, plan.draft, Clock()
        # The URLs that fail before this release, too. A rollback does not wait to be sure.
        self._errors_before = _failing(stack, timeout=0 if request.target else None)
        self._known_errors = {answer.url for answer in self._errors_before}
        self._failing_rows: set[str] = set()  # after it
        self._without_records: set[str] = set()  # hosts
        self._stopped = ""  # a singleton whose new pod has failed

    def run(self) -> Outcome:
        try:
            return self._run()
        except BaseException:
            self._lock.keep_after_exit = bool(self._stack.changes)
            raise

    def _run(self) -> Outcome:
        request, last = self._request, self._plan.updates[:1]
        require_no_singleton_on_lost_node(self._cluster)
        if last and last[0].tag and not self._known_errors and not self._plan.drifts:
            forget_errors(self._stack, last[0])
            self._plan = replace(self._plan, updates=updates(self._stack, secrets=True))
        good = self._plan.good if request.roll_back else None
        _complete_a_killed_run(self._draft, request)
        request.first(self._plan)
        # Pulumi's history keeps the digests that run now, for a rollback.
        known = digests.of_setting(self._plan.config.get(IMAGES)) if request.target else {}
        write(self._draft, {IMAGES: known | _digests(self._stack).get(IMAGES, {}) or None})
        failure = self._roll_out(
            request.title, self._plan.drifts, back=bool(request.target), fail_fast=bool(good)
        )
        self._record_errors(failure)
        if not failure:
            return self._keep()
        self._clock.say_once(f"{request.title} failed: {failure.reason}", "red")
        if failure.by_release and good:
            return self._roll_back(good, failure)
        if not failure.reached_services:
            if changes := ", ".join(dict.fromkeys(self._stack.changes)):
                return self._end(Outcome.FAILED, f"No service was changed, but these: {changes}.")
            return self._end(Outcome.UNCHANGED, "No service was changed.")
        self._save()
        return self._end(Outcome.FAILED, f"{self._name(self._plan.config)} was not rolled back.")

    def _roll_out(
        self, title: str, drifts: Sequence[drift.Drift], *, back: bool, fail_fast: bool = False
    ) -> Failure | None:
        """Runs `pulumi up`, which waits for the pods. Then it checks that the cluster has what
        was declared, and asks the public URLs. `back`: this is a rollback."""
        draft = self._draft
        mode: AbstractContextManager[list[str]] = (
            exclusions.without_vendors(draft) if back else nullcontext([])
        )
        rollout = Rollout(draft, self._cluster, self._clock, fail_fast=fail_fast)
        try:
            with rollout.watched(canary_of="" if back else self._request.canary):
                rollout.prepare(drifts)
                with mode as excluded:
                    draft.up(message=title, exclude=excluded, on_event=rollout.on_event, quiet=True)
                rollout.revert_drift()
        except OpsError as error:
            return _cause(rollout, error)
        except KeyboardInterrupt:
            other = f"ops rollback{self._request.scope.option}"
            say(f"Stopped half way. Run the same again, or: {other}")
            raise
        finally:
            self._stopped = self._stopped or rollout.failed_singleton
        if back:
            self._create_records()
        return self._ask_urls()

    def _create_records(self) -> None:
        """Of the hosts that have come back. The rollback is done without them, too."""
        if missing := exclusions.missing_records(self._draft):
            try:
                exclusions.create_records(self._draft, [*missing])
            except OpsError as error:
                self._without_records = {*missing.values()}
                hosts, why = ", ".join(sorted(self._without_records)), sanitize(error.what)
                self._clock.say_once(f"the DNS records of {hosts} are missing: {why}", "yellow")

    def _record_errors(self, failure: Failure | None) -> None:
        """Pulumi's history knows only whether `up` has succeeded. This adds what users got."""
        last = self._plan.updates[0] if self._plan.updates else None
        try:
            if (failure and failure.by_release) or (self._known_errors and last and last.tag):
                for release in updates(self._draft, 1):
                    if not last or release.at != last.at:
                        record_errors(self._draft, release, self._failing_rows)
            elif last and not failure and not self._known_errors:
                # The errors have ended with this release, so they were those of the last one.
                rows = {answer.row for answer in self._errors_before if answer.by_application}
                if last.is_like(self._plan.config):
                    forget_errors(self._draft, last)
                elif rows and not self._plan.drifts:
                    record_errors(self._draft, first_of_the_last(self._plan.updates), rows)
        except OpsError as error:
            say(f"How this release has ended could not be recorded: {error.what}", "yellow")

    def _ask_urls(self) -> Failure | None:
        reachable = {
            row: [url for url in own if urlsplit(url).hostname not in self._without_records]
            for row, own in urls.by_row(self._draft.outputs()["urls"]).items()
        }
        answers = urls.check_outputs(
            {**self._draft.outputs(), "urls": reachable}, timeout=urls.TIMEOUT_SECONDS
        )
        for reply in answers:
            if reply.blocked:
                self._clock.say_once(f"{reply.url} was not checked: {reply.blocked}", "yellow")
        self._failing_rows = {answer.row for answer in answers if answer.wrong}
        self._known_errors &= {answer.url for answer in answers if answer.wrong}
        new = [
            answer for answer in answers if answer.wrong and answer.url not in self._known_errors
        ]
        if not new:
            return None
        by_release = any(answer.by_application for answer in new)
        return Failure(f"{new[0].url}: {new[0].wrong}", by_release=by_release)

    def _keep(self) -> Outcome:
        runs, self._lock.killed = f"Production runs {self._name(self._plan.config)}", None
        with suppress(OpsError):
            pruning.delete_old_pre_deploy_jobs(self._draft, self._cluster)
        if not self._save():
            return self._end(Outcome.FAILED, f"{runs}.")
        if self._known_errors:
            return self._end(Outcome.STILL_FAILING, f"{runs}, and users get an error, as before.")
        if self._without_records:
            return self._end(Outcome.STILL_FAILING, f"{runs}.")
        if not self._request.target:
            with suppress(OpsError):  # the next release tries it again
                pruning.prune(self._draft, self._cluster)
                images.prune(self._draft, self._cluster)
        return self._end(Outcome.DONE, f"{runs}.")

    def _roll_back(self, good: PastRelease, failure: Failure) -> Outcome:
        old, tried = self._name(good.config, "the previous settings"), self._plan.config
        self._clock.say_once(f"going back to {old}")
        self._lock.rename(f"rollback{self._request.scope.option}", good.at.isoformat())
        try:
            jobs.wait_for_pre_deploy(self._cluster, say)
            back = way_back(self._plan.history, good, self._draft.config(secrets=True))
            write(self._draft, {**exclusions.waiting_edits(self._draft, None), **back})
            notes = precautions.for_rollback(self._draft, self._cluster)
            write(self._draft, notes)
            reason = failure.reason.partition("\n")[0]
            drifts = drift.compare(self._draft, self._cluster)
            again = self._roll_out(f"{UNDO}{self._request.title}: {reason}", drifts, back=True)
            back = {**back, **notes, **({} if again else _digests(self._draft))}
            if (
                failure.by_pre_deploy
            ):  # The operator's edits stay, so the same deploy tries it again.
                back = {path: back[path] for path in back if path in RECORDED}
            take_back(self._stack, tried, back)
            pruning.delete_old_pre_deploy_jobs(self._draft, self._cluster)
        except OpsError as error:
            again = Failure(str(error))
        if again:
            self._lock.keep_after_exit = True
            self._clock.say_once(f"the rollback failed too: {again.reason}", "red")
            return self._end(Outcome.FAILED, f"Production may still run {self._name(tried)}.")
        if failure.by_pre_deploy:
            return self._end(Outcome.ROLLED_BACK, f"No service was changed. Production runs {old}.")
        return self._end(Outcome.ROLLED_BACK, f"Production runs {old} again.")

    def _name(self, config: Config, without_commit: str = "these settings") -> str:
        """`237c6b8`, or `9f3c2ab of web`."""
        scope = self._request.scope
        commit = scope.commit(config)
        return " of ".join(filter(None, (commit, scope.row))) if commit else without_commit

    def _save(self) -> bool:
        """Writes the release into the operator's own settings."""
        try:
            write(self._stack, {**self._request.change, **_digests(self._draft)})
        except OpsError as error:
            say(f"{self._stack.file.name} was not written: {error}\n  Then run this again.", "red")
            return False
        return True

    def _end(self, outcome: Outcome, line: str) -> Outcome:
        """The last line says what runs now, and what users have noticed."""
        with suppress(OpsError):
            if requests := traffic.requests(self._cluster, self._clock.began):
                failed = sum(logged.failed for logged in requests)
                line += f" Meanwhile {failed} of {len(requests)} requests failed."
        if self._stopped:
            line += f" For a while, no pod of {self._stopped} ran."
        if hosts := ", ".join(sorted(self._without_records)):
            fix = self._stack.addressed("pulumi up")
            line += f" Nobody reaches {hosts} until Cloudflare has its DNS records: {fix}"
        elif outcome >= Outcome.FAILED:
            line += self._stack.addressed(" Next: ops status")
        say(f"\n{line}", "green" if outcome == Outcome.DONE else "yellow")
        return outcome


def _cause(rollout: Rollout, error: OpsError) -> Failure:
    errors = error.errors if isinstance(error, UpdateError) else []
    by_pre_deploy = rollout.began_pre_deploy and not rollout.begun
    if rollout.failed:
        return Failure(
            rollout.failed,
            by_release=True,
            reached_services=not by_pre_deploy,
            by_pre_deploy=by_pre_deploy,
        )
    for urn, text in errors:
        if DEPLOYMENT in urn:
            return Failure(sanitize(" ".join(text.split()))[:300], by_release=True)
        if f"{JOB}::" in urn:  # The program has logged its last lines (pre_deploy.py).
            message = next((text for _, text in errors if text.startswith("preDeploy")), text)
            lines = "\n      ".join(map(sanitize, message.splitlines()))
            return Failure(lines, by_release=True, reached_services=False, by_pre_deploy=True)
    last_lines = map(sanitize, str(error).splitlines()[-10:])
    return Failure("\n        ".join(last_lines), reached_services=bool(rollout.begun))


def _failing(stack: Stack, timeout: float | None = None) -> list[urls.UrlAnswer]:
    """One error may be an accident, so each URL gets some time to answer well."""
    timeout = urls.TIMEOUT_SECONDS / 3 if timeout is None else timeout
    return [
        answer for answer in urls.check_outputs(stack.outputs(), timeout=timeout) if answer.wrong
    ]


def _digests(stack: Stack) -> Change:
    """The digests of the images that run. A rebuild finds them by the settings."""
    running = digests.of_outputs(stack.outputs())
    return {IMAGES: running} if running else {}
