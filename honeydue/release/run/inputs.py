"""Reads the inputs of a run, and makes its plan: the operation, the settings and the state."""

from __future__ import annotations

import os
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import pulumi
import yaml

from honeydue import suggest
from honeydue.clients.pulumi import state
from honeydue.clients.pulumi.internals import all_config
from honeydue.clients.pulumi.state import State
from honeydue.cloudflare import client_limit
from honeydue.config import operation, overrides, stacks
from honeydue.config.loading import checks, parsing
from honeydue.config.loading.messages import SettingsError, explain, fields
from honeydue.config.models.base import INHERITED
from honeydue.config.models.settings import Settings
from honeydue.config.operation import Deploy, Operation, Restore
from honeydue.errors import UnreachableError
from honeydue.images.checkout import Checkout
from honeydue.release.history import store
from honeydue.release.history.history import History, Origin
from honeydue.release.planning import restore
from honeydue.release.planning.plan import Plan
from honeydue.release.run.inspection import Inspection, cluster_of, with_live_revisions
from honeydue.release.run.replacement import refuse_a_rename, refuse_a_taint


@dataclass(frozen=True)
class Request:
    """The argument with which `ops` runs the program. The defaults are those of `pulumi up`."""

    operation: Operation | None = None
    inspection: Inspection | None = None
    """With this, the program reverts exactly the drift that the operator has seen."""
    state: State | None = None
    """With this, `ops` and the program share one export."""


@dataclass(frozen=True)
class Inputs:
    """What a Pulumi run starts from. No other part of the program looks these up."""

    plan: Plan
    previous: State
    is_from_ops: bool = False
    """True if `ops` started this run. It then prints the dangers and the next steps."""
    ignores_lock: bool = False
    inspection: Inspection | None = None
    """The inspection of the cluster that `ops` has shown to the operator."""


def read_inputs(request: Request) -> Inputs:
    """Return the inputs of this run. Raises pulumi.RunError."""
    stack = pulumi.get_stack()
    _name_the_stack_in_advice(stack)
    overrides.refuse_for_a_real_stack(stack)
    wanted = request.operation or operation.with_skips(Deploy())
    previous = request.state or state.read()
    file = parsing.decoded(all_config())
    client_limit.require_removed(previous.resources, file)
    history = _read_history(previous)
    infrastructure = history.infrastructure if wanted.is_rollback else file
    refuse_a_rename(previous.resources, stack, infrastructure)
    refuse_a_taint(previous.resources)
    if isinstance(wanted, Restore):
        plan = restore.plan(stack, history, wanted, file)
    else:
        plan = Plan(history, load_settings(), wanted)
    return Inputs(
        plan=in_clone(plan, Path.cwd()),
        previous=previous,
        is_from_ops=bool(request.operation),
        ignores_lock=operation.is_set(operation.IGNORE_LOCK),
        inspection=request.inspection,
    )


def in_clone(plan: Plan, project: Path) -> Plan:
    """Add to a plan what depends on where it runs: the clone, and the age of its commits."""
    intended = None if plan.target else plan.history.intended_release
    running = intended.commits if intended else {}
    pairs = {
        (commit, running[name]): plan.settings.services[name]
        for name, commit in plan.release.commits.items()
        if running.get(name, commit) != commit
    }
    older = [
        commit
        for (commit, other), service in pairs.items()
        if _is_older(Checkout(project, plan.settings.config, service), plan.history, commit, other)
    ]
    return replace(plan, origin=Origin.of(project), older_commits=older)


def _is_older(checkout: Checkout, history: History, commit: str, other: str) -> bool:
    """Return True if `commit` is, or may be, an ancestor of the running commit `other`."""
    if checkout.has(commit):
        return not checkout.has_commits_beyond(commit, other) and other != INHERITED
    # Without a checkout, the order of their first deploys decides.
    succeeded = (revision for revision in history.revisions if revision.has_succeeded)
    deployed = [name for revision in succeeded for name in revision.commits.values()]
    return commit in deployed[: deployed.index(other)]


def _name_the_stack_in_advice(stack: str) -> None:
    """Include this stack's name in suggested commands, unless it is the default stack.

    After `pulumi up --stack staging`, a pasted `ops rollback` must not affect production.
    """
    organization = pulumi.get_organization()
    if organization and organization != stacks.DIY_ORGANIZATION:
        os.environ.setdefault(suggest.FULL_NAME, f"{organization}/{stack}")
    if stack != stacks.short_name(os.environ.get("PULUMI_STACK", stacks.PRODUCTION)):
        os.environ.setdefault(suggest.STACK, suggest.full_name(stack))


def _read_history(previous: State) -> History:
    history = store.read_history(previous.resources)
    if history.unfinished_deploys and (cluster := cluster_of(previous)):
        with suppress(UnreachableError):  # `inspect_cluster` reports it.
            return with_live_revisions(history, cluster)
    return history


def load_settings() -> Settings:
    """Load and validate the current stack's settings, and log warnings. Raises pulumi.RunError."""
    stack = pulumi.get_stack()
    # `pulumi.Config` only reads known keys. Detecting a misspelled key requires the whole map.
    everything = all_config()
    # Pulumi marks a whole section as secret if any value is. Only the file shows which ones are.
    file = Path(f"Pulumi.{stack}.yaml")
    source = file.read_bytes() if file.exists() else b"{}"
    written = yaml.safe_load(source).get("config")
    spelled = yaml.load(source, yaml.BaseLoader).get("config")  # every value as a string
    try:
        settings = parsing.parse(
            stack, everything, written=written, spelled=spelled, is_deploy=True
        )
    except SettingsError as error:
        problem = str(error)
    else:
        for warning in checks.warnings(settings):
            pulumi.log.warn(str(explain(warning, fields(Settings), stack)).strip())
        return settings
    # Raise outside the except block, because a chained exception could print secret values.
    raise pulumi.RunError(problem)
