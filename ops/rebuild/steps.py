"""The steps of a rebuild. After an interruption at any step, the same command completes it.

    preflight → confirmation → dead nodes out of DNS → firewall → images → state → `pulumi up`

A cluster that has lost its keys or its quorum is recreated: its servers are powered off, and the
program reinstalls them. No server is deleted, because Hetzner may not have another one.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from contextlib import nullcontext, suppress
from itertools import chain
from textwrap import indent
from typing import Final

from pulumi.automation.events import EngineEvent

from honeydue import suggest
from honeydue.clients.hetzner import CONSOLE
from honeydue.clients.pulumi.state import ROOT
from honeydue.config.changes import IMAGES
from honeydue.config.operation import Deploy, with_skips
from honeydue.errors import OpsError
from honeydue.hetzner import outage, stock
from honeydue.hetzner.join_cluster import power_off, remove_lost_node
from honeydue.images.images import build_groups
from honeydue.local.waiting import wait_until
from honeydue.release.planning.dangers import dangers
from honeydue.release.planning.restore import intended
from honeydue.release.planning.summary import render
from honeydue.release.verification import smoke_test
from ops.cluster.live import Live
from ops.cluster.lock import acquire_lock_if_possible, break_cluster_lock, break_pulumi_lock
from ops.cluster.losses import KEYS, Losses
from ops.pulumi.failures import StalePlanError, UpdateError
from ops.pulumi.stack import Stack
from ops.rebuild import images, preflight
from ops.rebuild.plan import Options, Rebuild, describe, write_placements
from ops.rebuild.preflight import Result
from ops.release.advice import advising, ways_to_proceed
from ops.release.apply import progress_in
from ops.release.restore import finish_rollback
from ops.terminal import Clock, confirmed, say, url_table, waiting
from ops.vendors import dns, firewall
from ops.vendors.inventory import SERVER
from ops.vendors.state import DEPLOYMENT, complete_state, forget

_TIMEOUT_SECONDS: Final = 300.0
_PHASES: Final = {
    SERVER: "ordering servers",
    "kubernetes:": "creating the cluster's objects",
    f"{DEPLOYMENT} workloads-": "starting the services",
}
"""The progress message to print when Pulumi starts to create a matching resource.

Each key is a prefix of the string "<resource type> <resource name>".
"""


def rebuild(stack: Stack, options: Options, *, reinstall_all: bool = False) -> bool:
    """Plan, confirm and perform the recovery of a stack that has lost servers, keys or state.

    Return False if the operator declines. Raises OpsError if the rebuild is blocked or fails.
    """
    say(f"rebuild, on the stack {stack.name}", "bold")
    history = stack.history()
    restore = None if options.from_file else intended(history, "rebuild")
    operation = with_skips(restore or Deploy(action="rebuild"))
    # The rebuild changes the cluster before the program runs, so the program must inspect it.
    with stack.draft() as draft, Live(history).running(operation):
        if restore:  # The file's digests may belong to another build of the same commit.
            draft.settings.write({IMAGES: None})
        plan = Rebuild(stack, draft, options, operation, history, reinstall_all)
        preflight.validate_options(plan)
        if obstacles := _check_and_show(plan):
            _protect_users_meanwhile(plan)
            raise OpsError(
                "the rebuild cannot start, because these preflight checks failed "
                f"(see the fixes above): {', '.join(obstacles)}"
            )
        if options.dry_run:
            say("The rebuild can proceed. Nothing was changed.", "green")
            return True
        if not _confirm(plan):
            return False
        _divert_traffic_and_claim_stack(plan)
        _allow_this_machine(plan)
        # The lock is stored in the cluster, so it cannot outlast a full rebuild.
        lock = nullcontext() if plan.is_full else acquire_lock_if_possible(stack, "rebuild")
        with lock, advising(stack):
            _prepare(plan)
            _apply(plan)
    return True


def _check_and_show(plan: Rebuild) -> list[str]:
    """Run the preflight checks, and print the rebuild plan and their results.

    Return the names of the checks that block the rebuild.
    """
    results = preflight.run(plan)
    live = Live(plan.history) if plan.new_address else Live.of(plan.stack)
    results += _dangers(plan, live)
    if plan.knows_losses:
        say(indent(render([*describe(plan, live)]), "  "))
    say("\npreflight", "bold")
    say(indent("\n".join(preflight.render(results)), "  ") + "\n")
    return [*dict.fromkeys(result.check for result in results if result.blocks)]


def _dangers(plan: Rebuild, live: Live) -> list[Result]:
    release = plan.release_plan(live)
    found = [*dangers(release), *preflight.other_dangers(plan)]
    if plan.options.allow_danger or not found:
        return [Result("DANGER", OpsError(danger.text)) for danger in found]
    fixes = [""] * (len(found) - 1) + [ways_to_proceed(plan.stack, release, found, plan.command())]
    return [
        Result("DANGER", OpsError(danger.text, fix), blocks=True)
        for danger, fix in zip(found, fixes, strict=True)
    ]


def _confirm(plan: Rebuild) -> bool:
    stack, yes = plan.stack, plan.options.yes
    if not plan.to_reinstall:
        return confirmed("Rebuild?", yes=yes)
    if plan.losses.keys_missing:
        say(
            "Is this the right Pulumi backend? If not, stop here, and run `pulumi login`.", "yellow"
        )
    say("Users will get errors for about five minutes, and Redis will start empty.")
    if yes and stack.named:
        return True
    if not sys.stdin.isatty():
        named = "" if stack.named else f" --stack {stack.full_name}"
        what = (
            "servers are reinstalled only when you type the stack's name to confirm. "
            "Without a terminal, pass --yes and --stack"
        )
        raise OpsError(what, plan.command(yes=True) + named)
    return input("To continue, type the stack's name: ").strip() in (stack.name, stack.full_name)


# Limiting the outage


def _protect_users_meanwhile(plan: Rebuild) -> None:
    """Offer to take dead nodes out of DNS and the cluster, even though the rebuild is blocked."""
    options = plan.options
    if options.dry_run or not plan.dead_nodes:
        return
    if not (options.yes or sys.stdin.isatty()):
        command = plan.command(yes=True)
        say(f"DNS was not changed. To take dead nodes out of it now: {command}", "yellow")
        return
    question = (
        f"Take {', '.join(plan.dead_nodes)} out of DNS now, and keep the other nodes running?"
    )
    if not confirmed(question, yes=options.yes):
        return
    _divert_traffic_and_claim_stack(plan)
    if plan.knows_losses and not plan.is_full:
        _keep_the_cluster_usable(plan)


def _keep_the_cluster_usable(plan: Rebuild) -> None:
    if plan.new_address:
        firewall.allow(plan.stack, plan.new_address)
    _power_on(plan.stack, plan.losses.off)
    if plan.stack.is_reachable():
        for name in plan.losses.lost:  # A singleton cannot move while its node is in the cluster.
            with waiting(f"Removing {name} from the cluster") as report:
                remove_lost_node(plan.stack.connect(), name, report)


def _divert_traffic_and_claim_stack(plan: Rebuild) -> None:
    """Take failed nodes out of DNS, check that no other command is running, and update the state.

    DNS is changed before the locks are checked, so that a stale lock cannot prolong the outage.
    The DNS change is then recorded in Pulumi's state.
    """
    stack = plan.stack
    if plan.knows_losses and Losses.of(stack) != plan.losses:
        raise OpsError("the servers have changed since the plan was shown", "rerun the command")
    if dead := plan.dead_nodes:
        dns.take_out(stack, dead, others={*plan.losses.servers} - {*dead})
        stack.changes.append("DNS")
        say(f"Cloudflare no longer sends users to {', '.join(dead)}.")
    _require_exclusive_access(plan)
    dns.note_parked(stack, dead)


def _require_exclusive_access(plan: Rebuild) -> None:
    """Remove the locks of killed commands.

    Raises OpsError if another command is running, or has deployed since the plan was shown.
    """
    stack, force = plan.stack, plan.options.break_lock
    if not (plan.is_full and force):  # An attacker could hold the lock, and retake it at once.
        break_cluster_lock(stack, force=force)
    break_pulumi_lock(stack, force=force)
    stack.backend.clear_cache()
    if stack.history().revisions != plan.history.revisions:
        raise StalePlanError


def _allow_this_machine(plan: Rebuild) -> None:
    """Allow this machine's IP address through the firewall, if it is not allowed yet.

    Then repeat the preflight checks that need access to the cluster.
    """
    if not plan.new_address:
        return
    firewall.allow(plan.stack, plan.new_address)
    plan.draft.settings.set(firewall.API_CIDRS, plan.stack.settings.get(firewall.API_CIDRS))
    plan.new_address = ""
    preflight.check_cluster(plan)
    if plan.unready:
        _divert_traffic_and_claim_stack(plan)
    else:
        _require_exclusive_access(plan)
    for result in reversed(_dangers(plan, Live.of(plan.stack))):
        if result.blocks and result.problem:
            raise result.problem


# Before `pulumi up`


def _prepare(plan: Rebuild) -> None:
    stack, draft = plan.stack, plan.draft
    for target in (stack, draft):
        write_placements(plan, target)
    digests = images.build_missing(plan)  # Surviving nodes keep serving during the build.
    for target in (stack, draft) if plan.uses_the_file else (draft,):
        target.settings.write({IMAGES: digests or None})
    if not plan.is_full:
        _power_on(stack, plan.losses.off)
    complete_state(draft)
    if plan.is_full or plan.relocated or plan.to_build:
        _forget_what_is_replaced(plan)
    _release_addresses(plan)
    power_off(stack.settings.hetzner(), plan.to_power_off_first, say)


def _power_on(stack: Stack, names: Sequence[str]) -> None:
    hetzner = stack.settings.hetzner()
    for name, server in hetzner.servers().items():
        if name in names:
            stack.changes.append(name)
            hetzner.power(server, "poweron")

    def problems() -> list[str]:
        cluster = stack.connect()
        return cluster.join_problems(names) or [*chain(*map(cluster.unready_pods, names))]

    if names:
        with waiting(f"Waiting for {', '.join(names)} to start"):
            wait_until(problems, _TIMEOUT_SECONDS)


def _forget_what_is_replaced(plan: Rebuild) -> None:
    """Remove from Pulumi's state the resources that the rebuild will recreate.

    This happens before any server is powered off, so that no command tries to use the discarded
    cluster if the rebuild is interrupted.
    """
    state = plan.stack.backend.export()
    forget(state, names=_old_addresses(plan))
    if plan.to_build:  # The build commands' outputs refer to images that no longer exist.
        forget(state, names=[f"Command::release{end}" for end in build_groups(plan.settings)])
    if plan.is_full:
        forget(state, "kubernetes:", *(KEYS if plan.replaces_keys else ()))
        outputs = {ROOT: {}, outage.NODES: {outage.DISCARDED: True}}
        for entry in state["resources"]:
            if entry["type"] in outputs:
                entry["outputs"] = outputs[entry["type"]]
    plan.stack.backend.replace_state(state)
    plan.stack.changes.append("the state")


def _old_addresses(plan: Rebuild) -> list[str]:
    return [f"{node}-{family}" for node in plan.relocated for family in ("ipv4", "ipv6")]


def _release_addresses(plan: Rebuild) -> None:
    """Delete the Hetzner Primary IPs of the nodes that are moving to another location.

    A primary IP cannot change location, so Pulumi will create a new one with the same name. Names
    must be unique, so the old IP is deleted first, or renamed if it cannot be deleted.
    """
    hetzner = plan.stack.settings.hetzner()
    for name in _old_addresses(plan):
        if not (address := hetzner.primary_ip(name)):
            continue
        try:
            hetzner.delete_primary_ip(address)
        except OpsError as error:  # Its location may be down.
            retired = f"retired-{address.id}"
            hetzner.rename_primary_ip(address, retired)
            say(f"{error.what}. Delete the primary IP {retired} later, at {CONSOLE}", "yellow")


# `pulumi up`


def _apply(plan: Rebuild) -> None:
    """Run `pulumi up`, and wait until the application's public URLs respond successfully."""
    clock = Clock()

    def show(event: EngineEvent) -> None:
        for phase in _phases_in(event):
            clock.say_once(phase)
        if line := progress_in(event):
            report(line)

    say(f"Pulumi's log: {plan.draft.engine.log}")
    if plan.to_reinstall:
        clock.say_once("reinstalling servers")
    try:
        with waiting("Running `pulumi up`") as report:
            plan.draft.engine.up(message="rebuild", on_event=show, quiet=True)
    except UpdateError as error:
        raise OpsError(error.what, _other_servers(plan, error) or error.fix) from None
    finish_rollback(plan.stack, plan.history)
    clock.say_once("checking the public URLs")
    _require_healthy(plan)
    clock.say_once("production is serving again", "green")
    if plan.replaces_keys or plan.relocated:
        say(f"Your kubeconfig is out of date. To get the new one: {suggest.make('kubeconfig')}")
    if plan.to_order and (plan.options.server_type or plan.options.location):
        say(f"Your choice of servers was written to {plan.stack.settings.file.name}. Commit it.")


def _other_servers(plan: Rebuild, error: UpdateError) -> str:
    """Suggest other server types and locations if Hetzner failed to create a server, or return "".

    That can happen even when the server is listed as in stock.
    """
    hetzner = plan.stack.settings.hetzner()
    for name, placement in plan.to_order.items():
        with suppress(OpsError):
            if error.urn.endswith(f"Server::{name}") and not hetzner.server(name):
                offers = stock.alternatives(placement, hetzner.server_types())
                return preflight.other_servers(plan, placement, offers)
    return ""


def _require_healthy(plan: Rebuild) -> None:
    responses = smoke_test.check_urls(plan.settings.services, timeout=_TIMEOUT_SECONDS)
    say(url_table(responses))
    problems = plan.stack.connect().join_problems(plan.stack.outputs()["nodes"])
    fix = suggest.ops(f"nodes replace {plan.unready[0]}" if problems and plan.unready else "status")
    problems += [f"{one.url}: {one.error}" for one in responses if one.error]
    if problems:
        raise OpsError("; ".join(problems), fix)


def _phases_in(event: EngineEvent) -> Iterator[str]:
    step = event.resource_pre_event.metadata if event.resource_pre_event else None
    if step and step.op.value == "create":
        resource = f"{step.type} {step.urn.rpartition('::')[2]}"
        yield from (phase for prefix, phase in _PHASES.items() if resource.startswith(prefix))
