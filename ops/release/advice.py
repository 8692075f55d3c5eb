"""Tells the operator how to continue after a command was refused, failed or was interrupted."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

from lightkube.resources.core_v1 import Event, Node, Pod

from honeydue import suggest
from honeydue.diagnostics.diagnosis import Finding, Kind, Objects, diagnose
from honeydue.errors import OpsError
from honeydue.local.waiting import waiting_for
from honeydue.release.history.history import CI
from honeydue.release.planning.advice import Advice, Step
from honeydue.release.planning.dangers import Danger
from honeydue.release.planning.next_steps import next_steps, safer_steps
from honeydue.release.planning.plan import Plan
from ops.cluster import losses
from ops.cluster.live import Live
from ops.pulumi.stack import Stack
from ops.terminal import say


def require_consent(
    stack: Stack, plan: Plan, found: Sequence[Danger], command: str, *, allowed: bool
) -> None:
    """Print each dangerous change. Raise OpsError if there is one and `allowed` is False.

    `command` is the command line that the operator has run.
    """
    for danger in found:
        say(f"DANGER: {danger.text}", "red")
    if found and not allowed:
        what = "nothing was changed: the changes marked DANGER need your approval"
        raise OpsError(what, ways_to_proceed(stack, plan, found, command))


def ways_to_proceed(stack: Stack, plan: Plan, found: Sequence[Danger], command: str) -> str:
    """List the safer alternatives to a refused command, and then the command with consent."""
    safer = safer_steps(Live(plan.history).situation(stack), plan, found, command)
    anyway = Step("to proceed anyway", f"{command} --allow-danger")
    if plan.origin.directory == CI:
        anyway = Step('to proceed anyway, run the workflow with "Accept the changes" selected')
    return Advice([*safer, anyway], is_decision=True).render()


@contextmanager
def advising(stack: Stack) -> Iterator[None]:
    """Add the next steps to an OpsError from the block, or print them after Ctrl-C."""
    try:
        yield
    except OpsError as error:
        cause, advice = current_advice(stack)
        # The advice for a pod that cannot start repeats the error's fix, and checks it first.
        fix = advice.render(after="" if cause and cause.kind is Kind.POD else error.fix)
        raise OpsError(error.what, fix or suggest.ops("status")) from None
    except KeyboardInterrupt:
        say("Interrupted.")
        _, advice = current_advice(stack)
        say(f"  fix: {advice.render() or 'to continue, rerun the command'}")
        raise


@waiting_for("the current state of production")
def current_advice(stack: Stack) -> tuple[Finding | None, Advice]:
    """Return the result of `next_steps` for production as it is now.

    Unlike `ops status`, this checks only the history, drift, servers and pods.
    """
    stack.clear_cache()
    try:
        situation = Live.of(stack).situation(stack, [*_findings(stack)])
    except OpsError:  # The state is unreachable.
        return None, Advice([Step("to find the next step", suggest.ops("status"))])
    return next_steps(situation)


def _findings(stack: Stack) -> Iterator[Finding]:
    with suppress(OpsError):
        yield from losses.findings(stack, losses.Losses.of(stack))
    with suppress(OpsError):
        cluster = stack.connect()
        pods, events = cluster.all(Pod), cluster.all(Event)
        yield from diagnose(Objects(nodes=cluster.all(Node), pods=pods, events=events))
