"""Starts a Pulumi run: loads the settings, inspects the cluster and prints what will change."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

import pulumi
import yaml
from lightkube.resources.apps_v1 import Deployment

from honeydue import suggest
from honeydue.application import rollout
from honeydue.clients.kubernetes import lock
from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.clients.kubernetes.objects import filled, name_of
from honeydue.clients.pulumi import state
from honeydue.clients.pulumi.internals import all_config
from honeydue.config import alerts, checks, operation, overrides, parsing, services, stacks
from honeydue.config.base import INHERITED
from honeydue.config.messages import SettingsError, explain, fields
from honeydue.config.operation import Restore
from honeydue.config.settings import Settings
from honeydue.errors import OpsError, UnreachableError
from honeydue.images.checkout import Checkout
from honeydue.release.drift import detection, revert
from honeydue.release.history import store
from honeydue.release.history.history import History, Origin
from honeydue.release.planning import restore
from honeydue.release.planning.dangers import dangers
from honeydue.release.planning.plan import Plan
from honeydue.release.planning.summary import render, summarize


@dataclass(frozen=True)
class Inspection:
    """What the Kubernetes cluster looked like when this Pulumi run started."""

    drifts: Sequence[detection.Drift] = ()
    unavailable: Collection[str] = ()
    """The Deployments without an available pod."""
    generations: revert.Generations = field(default_factory=dict)
    is_complete: bool = True
    """False if the cluster was unreachable."""

    @staticmethod
    def of(
        cluster: Cluster, resources: list[state.Entry], expected: detection.Expected
    ) -> Inspection:
        """Compare the cluster with the resources in Pulumi's state. Raises OpsError."""
        generations = revert.generations(cluster)
        deployments = cluster.all(Deployment)
        down = [name_of(one) for one in deployments if not filled(one.status).availableReplicas]
        return Inspection(detection.compare(cluster, resources, expected), down, generations)


_known: Final[list[Inspection]] = []


@contextmanager
def reusing(inspection: Inspection) -> Iterator[None]:
    """Make runs of the program in this process use an inspection that `ops` has already made.

    They then revert exactly the drift that the operator has seen.
    """
    _known.append(inspection)
    try:
        yield
    finally:
        _known.pop()


def read_plan() -> Plan:
    """Return the plan of this Pulumi run, which deploys the stack file or restores a release."""
    stack = pulumi.get_stack()
    _name_the_stack_in_advice(stack)
    overrides.refuse_for_a_real_stack(stack)
    wanted = operation.current()
    history = _read_history()  # First, because a stack that is too old also has invalid settings.
    if isinstance(wanted, Restore):
        plan = restore.plan(stack, history, wanted, parsing.decoded(all_config()))
    else:
        plan = Plan(history, load_settings(), wanted)
    return in_clone(plan, Path.cwd())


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
    succeeded = (one for one in history.revisions if one.has_succeeded)
    deployed = [name for one in succeeded for name in one.commits.values()]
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


def _read_history() -> History:
    history = store.read_history(state.resources())
    if history.unfinished and (cluster := _connect()):
        with suppress(UnreachableError):  # `inspect_cluster` reports it.
            return with_live_revisions(history, cluster)
    return history


def with_live_revisions(history: History, cluster: Cluster) -> History:
    """Return the release history, noting which unfinished deploys did reach the cluster.

    Kubernetes continues a rollout after `pulumi up` is interrupted. The stored history may
    therefore not show that a Deployment now runs that deploy's pods.
    """
    if not history.unfinished:
        return history
    return history.with_live(rollout.live_revisions(cluster.all(Deployment)))


def _connect() -> Cluster | None:
    kubeconfig = state.outputs().get("adminKubeconfig")
    return Cluster(kubeconfig) if kubeconfig and state.of_type(":Namespace") else None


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


def announce(plan: Plan) -> None:
    """Print the planned changes. Warn about risky ones, and about drift that will remain."""
    lines = summarize(plan)
    if pulumi.runtime.is_dry_run():
        lines += [] if plan.target else _checkouts(plan)
        for one in alerts.unconfigured_warnings(plan.settings.config):
            pulumi.log.warn(f"{one.about} are {one.symptom}: {one.cause}\n  fix: {one.fix}")
    pulumi.log.info(render(lines))
    for text, step in () if operation.is_from_ops() else dangers(plan):
        pulumi.log.warn(f"DANGER: {text}\n  {step or ''}".strip())
    for drifted in () if plan.reverts_drift else plan.drifts:
        is_frozen = drifted.kind in detection.WORKLOADS or not drifted.live
        condition = "" if is_frozen else ", unless your settings also change that object"
        pulumi.log.warn(
            f"{drifted.name} has drifted: {drifted}. This run will leave it as it is{condition}. "
            f"To revert it: {suggest.ops('repair')}"
        )


def _checkouts(plan: Plan) -> list[tuple[str, str]]:
    """Return the lines of the plan's summary that describe the application's source code.

    They compare each commit to be deployed with the running one, and point out local Git checkouts
    that are ahead of the configured commit.
    """
    lines = []
    before = plan.history.current.commits if plan.history.current else {}
    for service in {
        service.repository: service for service in services.built(plan.settings.services)
    }.values():
        checkout = Checkout(Path(), plan.settings.config, service)
        commit = plan.release.commits[service.name]
        if before.get(service.name, commit) != commit:
            lines.append(("code", f"{commit} is {checkout.compare(before[service.name], commit)}"))
        head = checkout.head_after(commit)
        if head and head not in plan.history.rolled_back_commits:
            option = "--path " if service.repository else ""
            command = (
                f"pulumi config set -s {suggest.full_name(plan.settings.stack)} "
                f"{option}{checkout.commit_setting}"
            )
            lines.append(("checkout", f"{checkout.folder} is {checkout.compare(commit, head)}"))
            lines.append(("", f"To release the checked-out commit: {command} {head}"))
    return lines


def inspect_cluster(expected: detection.Expected) -> Inspection:
    """Compare the live cluster with Pulumi's state to find drift.

    Raises OpsError if another `ops` command holds the lock on the cluster. A preview only warns.
    """
    if not (cluster := _connect()):
        return Inspection()
    try:
        _respect_lock(cluster)
        if (
            _known and expected is detection.unmodified
        ):  # Only the program knows what a move expects.
            return _known[-1]
        return Inspection.of(cluster, state.objects(), expected)
    except UnreachableError as error:
        pulumi.log.warn(
            f"could not compare the cluster with the Pulumi state: {error.what}\n"
            f"  fix: if this machine has a new IP address: {suggest.ops('allow-ip')}; otherwise: "
            f"{suggest.ops('status')}"
        )
        return Inspection(is_complete=False)


def require_no_drift(cluster: Cluster, expected: detection.Expected) -> None:
    """Raise OpsError if the cluster has drifted from Pulumi's state.

    A deploy normally shows the operator any drift before reverting it. If the cluster was
    unreachable at that point, this later check keeps manual changes from being reverted without
    notice.
    """
    if drifts := detection.compare(cluster, state.objects(), expected):
        raise OpsError(
            f"{drifts[0].name} has drifted. The plan did not show this, because the cluster was "
            "unreachable at the time. No service was changed",
            "rerun the command; it will list the drift in its plan",
        )


def _respect_lock(cluster: Cluster) -> None:
    holder = lock.current(cluster)
    if not holder or holder.killed or operation.is_set(operation.IGNORE_LOCK):
        return
    if holder.is_local and holder.process == os.getpid():  # `ops` runs the program itself.
        return
    what = f"another command is changing production: {holder}"
    if not pulumi.runtime.is_dry_run():
        command = f"{operation.IGNORE_LOCK}=1 {suggest.pulumi('up')}"
        raise OpsError(what, f"wait for it to finish; if it was killed: {command}")
    pulumi.log.warn(what)
