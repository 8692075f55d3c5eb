"""The start of each run: which settings it applies, and what the operator is told about them."""

from __future__ import annotations

import os
from pathlib import Path

import pulumi
import yaml
from pulumi.runtime import config as pulumi_config

from honeydue.clients import lock, state
from honeydue.clients.cluster import Cluster
from honeydue.config import checks, mode, parsing, services
from honeydue.config.messages import SettingsError, explain, fields
from honeydue.config.settings import Settings
from honeydue.errors import NoAnswerError, OpsError
from honeydue.images.checkout import Checkout
from honeydue.release import drift, rollback, store, upgrade
from honeydue.release.plan import Plan
from honeydue.release.summary import summarize


def read_plan() -> Plan:
    """Take the settings from the stack's file, or in a rollback from the record."""
    if mode.is_rollback():
        history = store.read_history(state.resources())
        record = rollback.choose_record(history, os.environ[mode.ROLLBACK])
        code_only = mode.is_set(mode.CODE_ONLY)
        return rollback.plan_rollback(pulumi.get_stack(), history, record, code_only=code_only)
    wanted = load_settings()
    upgrade.require_declared_egress(wanted, state.of_type(":NetworkPolicy"))
    return Plan(
        settings=wanted,
        history=store.read_history(state.resources()),
        no_backup=mode.is_set(mode.NO_BACKUP),
        no_migration=mode.is_set(mode.NO_MIGRATION),
    )


def load_settings() -> Settings:
    """Read the running stack's settings, and warn of doubtful ones. Raises pulumi.RunError."""
    stack = pulumi.get_stack()
    # `pulumi.Config` reads known keys only; a misspelt one is found in the whole map.
    everything = {**pulumi_config.get_config_env(), **pulumi_config.CONFIG.get()}
    # Pulumi calls a whole section secret when one of its values is. Only the file tells them apart.
    file = Path(f"Pulumi.{stack}.yaml")
    source = file.read_bytes() if file.exists() else b"{}"
    written = yaml.safe_load(source).get("config")
    spelled = yaml.load(source, yaml.BaseLoader).get("config")  # every value as its text
    try:
        settings = parsing.parse(stack, everything, written=written, spelled=spelled)
    except SettingsError as error:
        problem = str(error)
    else:
        for doubt in checks.doubts(settings):
            pulumi.log.warn(str(explain(doubt, fields(Settings), stack)).strip())
        return settings
    # Outside the except block: no chain of causes that could be printed with its values.
    raise pulumi.RunError(problem)


def announce(plan: Plan) -> None:
    """Print the summary, and warn of each danger."""
    summary = summarize(plan)
    if pulumi.runtime.is_dry_run():
        summary.lines.extend(_checkouts(plan))
    pulumi.log.info(str(summary))
    for danger in summary.dangers:
        pulumi.log.warn(f"DANGER: {danger}")


def _checkouts(plan: Plan) -> list[tuple[str, str]]:
    """Describe each new commit, and each checkout that is ahead of its release."""
    lines = []
    before = plan.history.current.commits if plan.history.current else {}
    for row in {row.repository: row for row in services.built(plan.settings.services)}.values():
        checkout = Checkout(Path(), plan.settings.config, row)
        commit = plan.release.commits[row.name]
        if before.get(row.name, commit) != commit:
            lines.append(("code", f"{commit} is {checkout.compare(before[row.name], commit)}"))
        if head := checkout.head_after(commit):
            option = "--path " if row.repository else ""
            command = (
                f"pulumi config set -s {plan.settings.stack} {option}{checkout.commit_setting}"
            )
            lines.append(("checkout", f"{checkout.folder} is {checkout.compare(commit, head)}"))
            lines.append(("", f"To release it: {command} {head}"))
    return lines


def inspect_cluster(expected: drift.Expected) -> list[drift.Drift]:
    """Refuse an `up` while `ops` holds the lock. In a preview, name the drift and return it."""
    kubeconfig = state.outputs().get("adminKubeconfig")
    if not kubeconfig or not state.of_type(":Namespace"):
        return []
    cluster = Cluster(kubeconfig)
    try:
        _respect_lock(cluster)
        if not pulumi.runtime.is_dry_run():
            return []
        drifts = drift.compare(cluster, state.objects(), expected)
    except NoAnswerError as error:
        pulumi.log.warn(f"could not compare the cluster with the state: {error.what}")
        return []
    for drifted in drifts:
        pulumi.log.warn(f"{drifted.name}: {drifted}. `up` makes it as declared")
    return drifts


def _respect_lock(cluster: Cluster) -> None:
    holder = lock.current(cluster)
    if not holder or holder.killed or mode.is_set(mode.IGNORE_LOCK):
        return
    if holder.is_local and holder.process == os.getpid():  # `ops` runs the program itself.
        return
    what = f"another command changes production: {holder}"
    if not pulumi.runtime.is_dry_run():
        raise OpsError(
            what, f"wait until it ends; if it was killed: {mode.IGNORE_LOCK}=1 pulumi up"
        )
    pulumi.log.warn(what)
