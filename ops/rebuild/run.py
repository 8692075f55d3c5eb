"""Runs a rebuild: observe, plan, show, confirm, and then run the steps that were shown."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import replace
from textwrap import indent

from honeydue import suggest
from honeydue.config.models.validators import one_of
from honeydue.config.operation import NO_BACKUP, NO_MIGRATION, Deploy, Operation, is_set
from honeydue.errors import OpsError
from honeydue.release.planning.summary import render
from honeydue.release.run.inputs import RunRequest
from ops.cluster.survey import take_survey
from ops.pulumi.stack import Stack
from ops.rebuild import capacity
from ops.rebuild.facts import Facts, Subject, observe
from ops.rebuild.options import Options
from ops.rebuild.plan import RebuildPlan, plan_rebuild, plan_refusal
from ops.rebuild.preflight import PreflightCheck
from ops.rebuild.steps import Context
from ops.terminal import Clock, ask, confirmed, paint, say


def rebuild(stack: Stack, options: Options) -> bool:
    """Recover a stack that has lost servers, keys or its state.

    Return False if the operator declines. Raises OpsError if the rebuild is refused or fails.
    """
    say(f"rebuild, on the stack {stack.name}", "bold")
    options = replace(
        options,
        stack=stack.full_name if stack.named else "",
        no_backup=is_set(NO_BACKUP),
        no_migration=is_set(NO_MIGRATION),
    )
    history = stack.history()
    plan, operation = _observe_and_plan(stack, options)
    _show(plan)

    is_confirmed = not options.dry_run and _confirm(stack, plan, options)
    if is_confirmed:
        # Without an inspection, the program makes its own, after the earlier steps' changes.
        with stack.draft() as draft, ExitStack() as exits:
            context = Context(stack, draft, RunRequest(operation), history, exits, Clock())
            for step in plan.steps:
                step.run(context)
        if plan.is_partial:
            return rebuild(stack, options)

    if plan.obstacles:
        raise OpsError(
            "the rebuild cannot start, because these preflight checks failed: "
            + ", ".join(plan.obstacles),
            f"see their fixes above. For what you can do meanwhile: {suggest.ops('status')}",
        )
    if options.dry_run:
        say("The rebuild can proceed. Nothing was changed.", "green")
    return is_confirmed or options.dry_run


def _observe_and_plan(stack: Stack, options: Options) -> tuple[RebuildPlan, Operation]:
    survey = take_survey(stack)
    try:
        facts = observe(stack, survey, options)
    except OpsError as error:
        return plan_refusal(survey, Subject.SETTINGS, error), Deploy(action="rebuild")
    plan = plan_rebuild(facts, options)
    if sys.stdin.isatty() and not (options.yes or options.dry_run or plan.is_partial):
        plan = plan_rebuild(facts, _choose_servers(facts, plan, options))
    return plan, facts.release.operation


def _choose_servers(facts: Facts, plan: RebuildPlan, options: Options) -> Options:
    """Prompt for an alternative if a server is sold out, and return the options that order it."""
    wanted = next((check.sold_out for check in plan.checks if check.sold_out), None)
    if not (wanted and facts.vendors.account):
        return options
    offers = capacity.alternatives(wanted, facts.vendors.account)
    if not offers:
        return options
    numbered = {str(number): placement for number, placement in enumerate(offers, start=1)}
    lines = [f"{wanted} is listed as unavailable. Choose an alternative:"]
    lines += [f"  {number}  {offers[placement]}" for number, placement in numbered.items()]
    answer = ask("\n".join([*lines, "  0  none for now"]), one_of("0", *numbered))
    if chosen := numbered.get(answer):
        return replace(options, server_type=chosen.server_type, location=chosen.location)
    return options


def _show(plan: RebuildPlan) -> None:
    say(indent(render(list(plan.context)), "  "))
    say("\npreflight", "bold")
    say(indent("\n".join(_describe_checks(plan.checks)), "  "))
    if plan.steps:
        say("\nmeanwhile" if plan.obstacles else "\nplan", "bold")
        say(indent(render([line for step in plan.steps for line in step.describe()]), "  "))
    if plan.is_partial:
        say("  The rest will be planned once the cluster is reachable.")
    say("")


def _describe_checks(checks: Sequence[PreflightCheck]) -> Iterator[str]:
    for check in checks:
        if not check.problem:
            yield f"{check.subject:<11}ok"
            continue
        text = check.problem.what if check.blocks else f"warning: {check.problem.what}"
        yield f"{check.subject:<11}{paint(text, 'red' if check.blocks else 'yellow')}"
        if check.problem.fix:
            yield f"  fix: {check.problem.fix}"


def _confirm(stack: Stack, plan: RebuildPlan, options: Options) -> bool:
    if not plan.steps:
        return False
    if plan.obstacles and not (options.yes or sys.stdin.isatty()):
        say(f"Nothing was changed. To take these steps now: {options.command(yes=True)}", "yellow")
        return False
    if plan.obstacles or plan.is_partial:
        return confirmed("Take these steps now?", yes=options.yes)
    if not plan.stops_servers:
        return confirmed("Rebuild?", yes=options.yes)

    say("Users will get errors for about five minutes, and Redis will start empty.")
    if options.yes and options.stack:
        return True
    if not sys.stdin.isatty():
        what = (
            "servers are reinstalled only when you type the stack's name to confirm. "
            "Without a terminal, pass --yes and --stack"
        )
        raise OpsError(what, options.command(yes=True, stack=stack.full_name))
    return input("To continue, type the stack's name: ").strip() in (stack.name, stack.full_name)
