"""Decides which facts block a rebuild, and which are only warnings. All functions are pure."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from honeydue import suggest
from honeydue.clients.hetzner import CONSOLE
from honeydue.config.models.cluster import SERVER_TYPES, ZONES
from honeydue.errors import OpsError, UnreachableError
from honeydue.hetzner import stock
from honeydue.hetzner.stock import Placement
from honeydue.k3s.releases import K3s, check_new_cluster
from honeydue.release.planning.advice import NEXT_LINE, Step
from honeydue.release.planning.dangers import Danger, DangerKind, dangers
from ops.cluster.maintenance import unfinished_error
from ops.rebuild import capacity
from ops.rebuild.facts import Account, Facts, Subject
from ops.rebuild.options import Options
from ops.rebuild.scope import Scope
from ops.release.advice import ways_to_proceed

_DISPENSABLE: Final = (Subject.CLOUDFLARE, Subject.DOWNLOADS, Subject.IMAGES)
"""A rebuild that only adds servers may try without these, because a failure does no harm."""


@dataclass(frozen=True)
class PreflightCheck:
    """The result of one check. A problem that does not block the rebuild is a warning."""

    subject: Subject
    problem: OpsError | None = None
    blocks: bool = False
    sold_out: Placement | None = None
    """What the operator may choose an alternative to."""


def check(facts: Facts, options: Options, scope: Scope) -> list[PreflightCheck]:
    """Return the results of all checks, in the order of their subjects."""
    checks = [
        *_options(facts, options),
        *_vendors(facts, options, scope),
        *_cluster(facts, options, scope),
        *_dangers(facts, options, scope),
    ]
    passed = set(Subject) - {Subject.SETTINGS, Subject.DANGER}
    if not scope.release.takes_a_backup:
        passed.remove(Subject.BACKUP)
    account = facts.vendors.account
    if account and not any(result.subject is Subject.SETTINGS for result in checks):
        checks += _capacity(facts, account, options, scope)
    else:
        passed.remove(Subject.CAPACITY)
    checks += map(PreflightCheck, passed - {result.subject for result in checks})
    return sorted(checks, key=lambda result: list(Subject).index(result.subject))


def _obstacle(subject: Subject, what: str, fix: str) -> PreflightCheck:
    return PreflightCheck(subject, OpsError(what, fix), blocks=True)


def _options(facts: Facts, options: Options) -> Iterator[PreflightCheck]:
    nearby = [name for name in ZONES if ZONES[name] == facts.settings.cluster.network_zone]
    fix = f"to list the alternatives: {options.command(server_type='', location='')}"
    if options.location and options.location not in nearby:
        yield _obstacle(Subject.SETTINGS, f"--location must be one of {', '.join(nearby)}", fix)
    if options.server_type and not re.fullmatch(SERVER_TYPES, options.server_type):
        what = "--server-type must be an x86 type with at least 4 GB of memory"
        yield _obstacle(Subject.SETTINGS, what, fix)


def _vendors(facts: Facts, options: Options, scope: Scope) -> Iterator[PreflightCheck]:
    vendors = facts.vendors
    errors = dict(vendors.errors)
    if facts.survey.hetzner_error:
        errors[Subject.HETZNER] = facts.survey.hetzner_error
    if facts.survey.cloudflare_error:
        errors[Subject.CLOUDFLARE] = facts.survey.cloudflare_error
    of_images = [(Subject.IMAGES, problem) for problem in vendors.images.problems]
    is_a_drill = options.dry_run and not scope.to_order
    needs_everything = bool(
        scope.to_reinstall or scope.to_power_off or scope.relocated or is_a_drill
    )

    for subject, error in (*errors.items(), *of_images):
        if subject is Subject.ADDRESS:
            yield PreflightCheck(subject, OpsError(f"not checked: {error.what}"))
        elif subject is Subject.BACKUP:
            skip = "To let this release migrate the database without a backup"
            fix = f"{error.fix}{NEXT_LINE}{skip}: {options.command(no_backup=True)}"
            yield _obstacle(subject, error.what, fix)
        elif subject in _DISPENSABLE and isinstance(error, UnreachableError):
            yield PreflightCheck(subject, error, blocks=needs_everything)
        else:
            yield PreflightCheck(subject, error, blocks=True)
    for subject, warning in vendors.warnings:
        yield PreflightCheck(subject, warning)
    if scope.new_address:
        what = f"the rebuild will open the Kubernetes API to this machine ({scope.new_address})"
        yield PreflightCheck(Subject.ADDRESS, OpsError(what))
    for name in scope.not_ours:
        labels = f"cluster={facts.settings.cluster.name} and stack={facts.settings.stack}"
        yield _obstacle(
            Subject.HETZNER,
            f"the server {name} is missing the labels {labels}, so it may not be this stack's",
            f"at {CONSOLE}, add them if it is; otherwise rename that server",
        )


def _cluster(facts: Facts, options: Options, scope: Scope) -> Iterator[PreflightCheck]:
    survey, losses = facts.survey, facts.survey.losses
    if scope.recreates_cluster or not facts.has_cluster_in_state:
        try:
            check_new_cluster(K3s.read(facts.settings.k3s).version)
        except OpsError as error:
            yield PreflightCheck(Subject.CLUSTER, error, blocks=True)
        return
    if scope.is_locked_out:
        yield PreflightCheck(
            Subject.CLUSTER, OpsError("not checked until the firewall allows this machine")
        )
    elif survey.cluster_error and not survey.to_power_on:
        if names := ", ".join(sorted(survey.unreachable)):
            fix = (
                f"restart {names} at {CONSOLE}. If that does not help, "
                f"delete those servers there, then: {options.command()}"
            )
        elif facts.vendors.own_address:
            fix = (
                f"to reinstall every server: {options.command(new_keys=True)}{NEXT_LINE}"
                f"If their Hetzner location is down, first delete the servers at {CONSOLE}"
            )
        else:
            allow = suggest.ops("allow-ip ADDRESS")
            fix = f"if this machine has a new address, allow it through the firewall: {allow}"
        yield _obstacle(Subject.CLUSTER, survey.cluster_error.what, fix)
    elif survey.maintenance:
        is_resuming = losses.replaced or facts.release.history.interrupted_rebuild
        if not (losses.lost or survey.to_power_on or is_resuming):
            yield PreflightCheck(Subject.CLUSTER, unfinished_error(survey.maintenance), blocks=True)


def _capacity(
    facts: Facts, account: Account, options: Options, scope: Scope
) -> Iterator[PreflightCheck]:
    for wanted in sorted(set(scope.to_order.values())):
        if stock.is_available(wanted, account.server_types):
            continue
        others = capacity.advice(wanted, account, options)
        what = f"{wanted} is listed as unavailable"
        if not stock.exists(wanted, account.server_types):
            yield _obstacle(Subject.CAPACITY, f"Hetzner does not offer {wanted}", others)
        elif options.server_type or options.location:
            yield PreflightCheck(Subject.CAPACITY, OpsError(f"{what}, so the order may fail"))
        else:
            anyway = f"To order it anyway: {options.command(server_type=wanted.server_type)}"
            error = OpsError(what, others + NEXT_LINE + anyway)
            yield PreflightCheck(Subject.CAPACITY, error, blocks=True, sold_out=wanted)

    if not options.dry_run or scope.to_order:
        return
    cluster = facts.settings.cluster
    in_use = {Placement(node.server_type, cluster.location_of(node)) for node in cluster.nodes}
    for placement in sorted(in_use):
        if not stock.is_available(placement, account.server_types):
            offers = capacity.alternatives(placement, account).values() or ["nothing"]
            what = f"{placement} is unavailable. If a server were lost, you could order:"
            yield PreflightCheck(Subject.CAPACITY, OpsError("\n           ".join([what, *offers])))


def _dangers(facts: Facts, options: Options, scope: Scope) -> Iterator[PreflightCheck]:
    found = list(dangers(scope.release))
    account = facts.vendors.account
    if account and not account.has_network and facts.has_cluster_in_state:
        text = (
            "this cluster was not found at Hetzner. If honeydue:hcloudToken is for the wrong "
            "project, the rebuild will create a second cluster that uses the same database"
        )
        found.append(Danger(DangerKind.SECOND_CLUSTER, text))
    for name in scope.to_delete:
        text = f"the server {name} will be deleted, because it is not in honeydue:cluster.nodes"
        found.append(Danger(DangerKind.DELETED_RESOURCE, text))
    # A drill reports the other dangers as obstacles. This one is the purpose of --new-keys.
    needs_consent = bool(found) or not options.dry_run
    if facts.is_serving and scope.to_reinstall:
        found.insert(0, _erasing(facts, scope))
    for danger in found:
        fix = ""
        if danger is found[-1] and not options.allow_danger:
            command = options.command(dry_run=options.dry_run and needs_consent)
            fix = ways_to_proceed(facts.situation, scope.release, found, command)
        blocks = needs_consent and not options.allow_danger
        yield PreflightCheck(Subject.DANGER, OpsError(danger.text, fix), blocks=blocks)


def _erasing(facts: Facts, scope: Scope) -> Danger:
    text = f"this cluster is serving users, and {', '.join(scope.to_reinstall)} will be erased"
    if facts.has_cluster_in_state:
        return Danger(DangerKind.ERASED_CLUSTER, text)
    check = Step(
        "the state has no cluster, so first check that this is the right backend",
        suggest.pulumi("whoami --verbose"),
    )
    return Danger(DangerKind.ERASED_CLUSTER, text, check)
