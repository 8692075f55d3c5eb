"""How a change reaches production. `deploy` and `rollback` both come here.

a draft of the settings → preview → question → pulumi up → final URLs → the settings
                                    no: nothing     failed: the last good release
                                    is changed      comes back, with its settings
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from threading import Thread
from typing import Final

from honeydue.errors import OpsError
from honeydue.kubernetes.catalogue import BOOT_MINUTES, workloads
from ops.common import health, registry, urls
from ops.common.canary import end_pause
from ops.common.cluster import Cluster
from ops.common.history import Release, images_of, last_good, releases, undo_message
from ops.common.operation import alone
from ops.common.rollout import DEPLOYMENT, Rollout
from ops.common.settings import (
    ENVIRONMENT,
    IMAGES,
    RELEASE,
    SECRETS,
    Change,
    difference,
    draft,
    prune,
    take_back,
    write,
)
from ops.common.stack import Stack, Step, UpdateError
from ops.common.state import complete_state
from ops.common.terminal import confirmed, duration, paint

_UNCHANGED: Final = ("same", "read", "refresh")
_NEVER_LOST: Final = ("hcloud:", "cloudflare:", "tls:", "random:")
"""Servers, addresses, records and keys: no release replaces them."""


@dataclass(frozen=True)
class Outcome:
    """`code` is the exit code:

    0  done, or nothing to do
    1  nothing that runs was changed
    3  failed, and the last good release runs again
    4  failed, and production may be broken
    5  done, but users get an error that they got before, too
    """

    code: int
    result: str
    reason: str = ""


@dataclass(frozen=True)
class Before:
    """What runs before the change: the last good release, and the URLs that fail already."""

    good: Release | None
    history: Sequence[Release]
    failing: Collection[str]
    images: Change

    @staticmethod
    def of(stack: Stack) -> Before:
        history = releases(stack.history(30, secrets=True))
        if not stack.outputs():  # never deployed, or destroyed since
            return Before(None, history, (), {})
        # One error may be an accident, so each URL gets some time to answer well.
        answers = urls.check(_urls(stack), patience=urls.PATIENCE / 3)
        failing = [each.name for each in answers if each.wrong]
        return Before(last_good(history), history, failing, _digests(stack))


@dataclass(frozen=True)
class Trouble:
    """`reached_services`: whether one was changed. `by_release`: whether a rollback can help.
    `old`: the release runs, and users get an error that they got before."""

    reason: str
    reached_services: bool = True
    by_release: bool = False
    old: bool = False


def apply(
    stack: Stack,
    title: str,
    change: Change,
    *,
    yes: bool = False,
    dry_run: bool = False,
    roll_back: bool = True,
    canary: bool = False,
    first: Callable[[], None] = lambda: None,
) -> Outcome:
    """`title`: "deploy 237c6b8", which stays in Pulumi's history. `change`: of the settings.
    `first` runs after your "yes" and before the first change; its error stops everything."""
    Thread(target=stack.prepare).start()
    if not dry_run and stack.export().get("pending_operations"):  # an earlier run was killed
        complete_state(stack)
    with draft(stack):
        write(stack, change)
        with ThreadPoolExecutor(1) as pool:
            asked = pool.submit(Before.of, stack)
            steps = _preview(stack)
            before = asked.result()
        if steps:
            _show_settings(stack, before)
        if steps and (dry_run or not _agreed(title, steps, yes=yes)):
            print("nothing was changed")
            return Outcome(0 if dry_run else 1, "unchanged")
        trouble, back = None, None
        if steps:
            good = before.good if roll_back else None
            write(stack, {**before.images, **change})  # Pulumi's history keeps them for a rollback
            with alone(stack, title), _told_when_stopped(stack):
                first()
                trouble = _roll_out(stack, title, before, end_early=good is not None, canary=canary)
                if canary:
                    end_pause(stack)
                if trouble and trouble.by_release and good:
                    tried = stack.config(secrets=True)
                    back = {**to_release(before.history, good, tried, secrets=True)}
                    if (before.images.get(IMAGES) or {}).get("commit") == good.commit:
                        back |= before.images
                    outcome = _go_back(stack, title, before, back, trouble)
    if back is not None:
        take_back(stack, tried, back)
        return outcome
    if not dry_run and (trouble is None or trouble.reached_services):
        try:
            write(stack, {**change, **_digests(stack)})  # also what a killed run has left out
        except (OpsError, OSError) as error:
            print(paint(f"\n{title}: done, but {stack.file.name} was not written: {error}", "red"))
            print("Correct that, and run the same again.")
            return Outcome(4, "failed", f"{stack.file.name} could not be written")
    return _outcome(stack, title, before, trouble if steps else None, unchanged=not steps)


@contextmanager
def _told_when_stopped(stack: Stack) -> Iterator[None]:
    try:
        yield
    except KeyboardInterrupt:
        print(
            f"\nStopped. Production may run {stack.config()[RELEASE]}; your settings are as before."
        )
        print("To go on: the same command again. To go back: python -m ops rollback")
        raise


# Before


def _preview(stack: Stack) -> list[Step]:
    """The steps that change something."""
    try:
        return [step for step in stack.preview() if step.op.value not in _UNCHANGED]
    except UpdateError as error:
        fix = "do what Pulumi's messages above say, then run the same again; nothing was changed"
        raise OpsError(error.what, fix) from None


def _show_settings(stack: Stack, before: Before) -> None:
    """The application's settings that this release changes."""
    if before.good:
        new = stack.config(secrets=True)
        for path, value in difference(before.good.config, new, ENVIRONMENT, SECRETS).items():
            shown = "changes" if path.startswith(SECRETS) else f"→ {value or 'not set'}"
            print(f"  {path.removeprefix('honeydue:')} {shown}")


def _agreed(title: str, steps: Sequence[Step], *, yes: bool) -> bool:
    losses = [
        f"{step.type.rpartition(':')[2]} {step.urn.rpartition('::')[2]}"
        for step in steps
        if step.op.value in ("delete", "replace")
        and step.type.startswith(_NEVER_LOST)
        and "Kubeconfigs$" not in step.urn  # a person's key, which the settings renew
    ]
    for each in losses:
        print(paint(f"DANGER: {each} would be deleted or replaced", "red"))
    if losses and yes:
        raise OpsError(
            "--yes does not cover the lines marked DANGER",
            "read those lines, then run the same without --yes",
        )
    return confirmed(f"{title}?", yes=yes)


# The rollout


def _roll_out(
    stack: Stack, title: str, before: Before, *, end_early: bool = False, canary: bool = False
) -> Trouble | None:
    """`pulumi up`, which waits for the pods, and then the final URLs."""
    if end_early and before.good:
        minutes = (stack.config().get("honeydue:app") or {}).get("bootMinutes", BOOT_MINUTES)
        limit = duration(max(each.wait_seconds for each in workloads(minutes)))
        print(f"\nIf a service is not ready after {limit}, {before.good.commit} comes back.\n")
    rollout = Rollout(stack, end_early=end_early, canary=canary)
    try:
        with rollout:
            stack.up(message=title, on_event=rollout.note)
    except OpsError as error:
        return _cause(rollout, error)
    answers = urls.check(_urls(stack), patience=urls.PATIENCE)
    print(f"\n{urls.as_table(answers)}")
    broken = [each for each in answers if each.wrong]
    new = [each for each in broken if each.name not in before.failing]
    if not broken:
        return None
    worst = (new or broken)[0]
    # Without any answer it is this machine's network, and no release.
    by_release = any(each.status for each in new)
    return Trouble(f"{worst.url}: {worst.wrong}", by_release=by_release, old=not new)


def _cause(rollout: Rollout, error: OpsError) -> Trouble:
    if rollout.failed:
        return Trouble(rollout.failed, by_release=True)
    if not isinstance(error, UpdateError):
        if rollout.begun:
            return Trouble(error.what)
        raise error  # a lock, say: Pulumi has not begun
    of_a_service = next((text for urn, text in error.errors if DEPLOYMENT in urn), "")
    lines = (of_a_service or error.errors[0][1]).splitlines()
    reason = next((each[7:] for each in lines if each.startswith("error: ")), lines[0])
    return Trouble(reason, bool(rollout.begun), by_release=bool(of_a_service))


# After a failure


def _go_back(stack: Stack, title: str, before: Before, back: Change, trouble: Trouble) -> Outcome:
    good = back[RELEASE]
    _show(stack, f"{title} FAILED: {trouble.reason}")
    print(paint(f"Rolling back to {good}\n", "bold"))
    write(stack, back)
    try:
        again = _roll_out(stack, undo_message(title, trouble.reason), before)
    except OpsError as error:
        again = Trouble(error.what)
    if again and not again.old:
        _show(stack, f"The rollback to {good} FAILED too: {again.reason}")
        print(f"When its cause is fixed: python -m ops rollback {good}")
        return Outcome(4, "failed", f"{trouble.reason}; the rollback: {again.reason}")
    print(paint(f"\nRolled back: production runs {good} again.", "green"))
    print(f"{title} failed: {trouble.reason}")
    return Outcome(3, "rolled back", trouble.reason)


def to_release(
    history: Sequence[Release], target: Release, now: Change, *, secrets: bool = False
) -> Change:
    """The change of today's configuration `now` that brings a release back."""
    settings = [ENVIRONMENT, *[SECRETS] * secrets]
    # After a change of the passphrase, Pulumi's history has an error text in place of the secrets.
    settings = [each for each in settings if isinstance(target.config.get(each, {}), dict)]
    change = {RELEASE: target.commit, **difference(now, target.config, *settings)}
    if images := images_of(history, target.commit):
        change[IMAGES] = images
    return change


def _show(stack: Stack, failed: str) -> None:
    """What failed, what is wrong, and what runs now."""
    print(paint(f"\n{failed}\n", "red"))
    with suppress(OpsError):
        print(health.screen(health.read(stack)) + "\n")


# The end


def _outcome(
    stack: Stack, title: str, before: Before, trouble: Trouble | None, *, unchanged: bool
) -> Outcome:
    if unchanged and before.failing:
        print(f"production has this already, but users get an error: {', '.join(before.failing)}")
        return Outcome(5, "still failing", "python -m ops status says why")
    if unchanged:
        print("nothing to do: production has this already (python -m ops status: is it well?)")
        return Outcome(0, "nothing to do")
    if trouble is None:
        _tidy(stack)
        print(paint(f"\n{title}: done", "green"))
        return Outcome(0, "done")
    if trouble.old:
        print(paint(f"\n{title}: done, but users get an error, as before: {trouble.reason}", "red"))
        return Outcome(5, "still failing", trouble.reason)
    _show(stack, f"{title} FAILED: {trouble.reason}")
    if not trouble.reached_services:
        print("No service was changed, and the settings are as before.")
        return Outcome(1, "unchanged", trouble.reason)
    print("Not rolled back. Fix it and run the same again, or: python -m ops rollback")
    return Outcome(4, "failed", trouble.reason)


def _digests(stack: Stack) -> Change:
    """The digests of the images that run. A rebuild finds them by the settings."""
    outputs = stack.outputs()
    images = {name: image.partition("@")[2] for name, image in outputs.get("images", {}).items()}
    source = {"commit": outputs.get("release"), "build": outputs.get("build", "")}
    return {IMAGES: source | images} if images else {}


def _tidy(stack: Stack) -> None:
    """Deletes old settings in the cluster, and old images in the registry."""
    with suppress(OpsError), Cluster.open(stack) as cluster:
        prune(cluster)
        registry.prune(stack, cluster)


def _urls(stack: Stack) -> dict[str, str]:
    return dict(stack.outputs().get("urls") or {})
