"""Checks everything that a rebuild depends on, and reports all obstacles together."""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from hcloud.server_types import ServerType

from honeydue import suggest
from honeydue.clients.hetzner import CONSOLE
from honeydue.clients.kubernetes.objects import filled
from honeydue.config.cluster import SERVER_TYPES, ZONES
from honeydue.config.validators import one_of
from honeydue.errors import OpsError, UnreachableError
from honeydue.hetzner import stock
from honeydue.hetzner.check_plan import Project, refuse_changed
from honeydue.hetzner.stock import Offer, Placement
from honeydue.k3s.releases import K3s
from honeydue.release.planning.dangers import Danger, DangerKind
from ops.cluster.losses import Losses
from ops.cluster.maintenance import refuse_during_maintenance
from ops.rebuild import images
from ops.rebuild.plan import Rebuild
from ops.terminal import aligned, ask, paint
from ops.vendors import firewall, k3s, tokens

Check = Callable[[Rebuild], Iterable[OpsError] | None]


@dataclass(frozen=True)
class Result:
    """The outcome of one check. A problem that does not block the rebuild is a warning."""

    check: str
    problem: OpsError | None = None
    blocks: bool = False


class _Advisory(OpsError):  # noqa: N818 - it is a warning
    """A problem that never blocks the rebuild."""


def run(rebuild: Rebuild) -> list[Result]:
    """Run every preflight check, and return the results.

    The checks also store what they discover, such as the missing servers, in `rebuild`.
    """
    results = []
    for name, check in _CHECKS.items():
        problems: list[OpsError] = []
        try:
            problems += check(rebuild) or ()
        except OpsError as error:
            problems.append(error)
        results += [Result(name, problem) for problem in problems] or [Result(name)]
    return [
        replace(one, blocks=_blocks(rebuild, _CHECKS[one.check], one.problem)) for one in results
    ]


def _blocks(rebuild: Rebuild, check: Check, problem: OpsError | None) -> bool:
    """Return True if a problem that a preflight check found must stop the rebuild.

    If the rebuild only adds missing servers, a failed attempt does no harm. It may then proceed
    even though Cloudflare, the K3s download site or the image registry is unreachable.
    """
    if isinstance(problem, UnreachableError) and check in (_cloudflare, _downloads, images.check):
        is_a_drill = rebuild.options.dry_run and not rebuild.to_order
        return bool(rebuild.to_reinstall or rebuild.relocated) or is_a_drill
    return not isinstance(problem, _Advisory | None)


def render(results: Sequence[Result]) -> Iterator[str]:
    for result in results:
        if not result.problem:
            yield f"{result.check:<11}ok"
            continue
        text = result.problem.what if result.blocks else f"warning: {result.problem.what}"
        yield f"{result.check:<11}{paint(text, 'red' if result.blocks else 'yellow')}"
        if result.problem.fix:
            yield f"  fix: {result.problem.fix}"


def other_dangers(rebuild: Rebuild) -> Iterator[Danger]:
    """Yield the risks that need --allow-danger in a rebuild, beyond those of a normal deploy."""
    if rebuild.project_is_empty and rebuild.stack.outputs():
        yield Danger(
            DangerKind.SECOND_CLUSTER,
            "this cluster was not found at Hetzner. If honeydue:hcloudToken is for the wrong "
            "project, the rebuild will create a second cluster that uses the same database",
        )


def _hetzner(rebuild: Rebuild) -> None:
    cluster = rebuild.settings.cluster
    hetzner = rebuild.stack.settings.hetzner(optional=True)
    try:
        rebuild.losses = Losses.of(rebuild.stack)
    except OpsError:  # The cluster check can still find dead nodes to take out of DNS.
        rebuild.losses = Losses(servers=sorted(rebuild.stack.outputs().get("nodes", ())))
        raise
    project = Project.read(hetzner, rebuild.settings.labels)
    rebuild.to_order = {
        node.name: Placement(node.server_type, cluster.location_of(node))
        for node in cluster.nodes
        if node.name not in project.names
    }
    rebuild.project_is_empty = not hetzner.network(cluster.name)
    rebuild.knows_losses = True
    hetzner.require_write_access()
    refuse_changed(cluster, project)


def _cloudflare(rebuild: Rebuild) -> Iterator[OpsError]:
    cloudflare = rebuild.stack.settings.cloudflare(optional=True)
    cloudflare.records()
    rebuild.reaches_cloudflare = True
    if warning := tokens.permission_warning(cloudflare, tokens.FOR_A_REBUILD):
        yield _Advisory(warning.what, warning.fix)


def _address(rebuild: Rebuild) -> Iterator[OpsError]:
    try:
        address = firewall.own_address()
        is_blocked = firewall.blocks(rebuild.stack, address)
    except OpsError as error:
        yield _Advisory(f"not checked: {error.what}")
        return
    rebuild.knows_own_address = True
    if is_blocked and rebuild.stack.is_reachable():  # The cluster may be reached through a VPN.
        return
    if is_blocked or not firewall.contains(rebuild.settings.operator.api_cidrs, address):
        rebuild.new_address = address
        yield _Advisory(f"the rebuild will open the Kubernetes API to this machine ({address})")


def check_cluster(rebuild: Rebuild) -> None:
    """Find the Kubernetes nodes that are not Ready, and store them in `rebuild.unready`.

    The check is skipped if the whole cluster will be recreated. Raises OpsError if the cluster is
    unexpectedly unreachable, or if an `ops nodes` command is unfinished.
    """
    losses = rebuild.losses
    if rebuild.is_full or rebuild.new_address or not rebuild.stack.outputs():
        return
    try:
        nodes = rebuild.stack.connect().nodes()
    except UnreachableError as error:
        if losses.off:
            return
        if not rebuild.knows_own_address:
            allow = suggest.ops("allow-ip ADDRESS")
            fix = f"if this machine has a new address, allow it through the firewall: {allow}"
            raise OpsError(error.what, fix) from None
        raise OpsError(
            error.what,
            f"to reinstall every server: {rebuild.command(new_keys=True)}\n"
            f"       If their Hetzner location is down, first delete the servers at {CONSOLE}",
        ) from None
    if not (losses.lost or losses.off):
        refuse_during_maintenance(rebuild.stack)
    ready = {name for name, node in nodes.items() if node.ready}
    rebuild.unready = sorted({*losses.servers} - {*losses.off} - ready)


def _downloads(rebuild: Rebuild) -> Iterator[OpsError]:
    """Check what a new node downloads from third parties: container images, and K3s.

    An unavailable image is only a warning, because a node may reach a registry that this machine
    cannot, and the operator may prefer a partial recovery to none.
    """
    for image, why in images.unavailable_prebuilt(rebuild.settings).items():
        yield _Advisory(f"a new node may be unable to pull {image.partition('@')[0]}: {why}")
    k3s.verify(K3s.read(rebuild.settings.k3s))


# Stock


def _capacity(rebuild: Rebuild) -> Iterator[OpsError]:
    types = rebuild.stack.settings.hetzner(optional=True).server_types()
    if rebuild.to_order:
        _apply_choice(rebuild)
    is_explicit = rebuild.options.server_type or rebuild.options.location
    for placement in dict.fromkeys(rebuild.to_order.values()):
        if stock.is_available(placement, types):
            continue
        offers = stock.alternatives(placement, types)
        if not stock.exists(placement, types):
            what = f"Hetzner does not offer {placement}"
            raise OpsError(what, other_servers(rebuild, placement, offers))
        if not is_explicit:
            _choose_another(rebuild, placement, offers)
            return
        yield _Advisory(f"{placement} is listed as unavailable, so the order may fail")
    if rebuild.options.dry_run:
        yield from _future_shortages(rebuild, types)


def _future_shortages(rebuild: Rebuild, types: Sequence[ServerType]) -> Iterator[OpsError]:
    cluster = rebuild.settings.cluster
    in_use = {Placement(node.server_type, cluster.location_of(node)) for node in cluster.nodes}
    for placement in sorted(in_use):
        if not stock.is_available(placement, types):
            offers = aligned(_offer_rows(rebuild, placement, stock.alternatives(placement, types)))
            what = f"{placement} is unavailable. If a server were lost, you could order:"
            yield _Advisory("\n           ".join([what, *(offers or ["nothing"])]))


def _apply_choice(rebuild: Rebuild) -> None:
    """Apply `--server-type` and `--location` to the missing servers."""
    options = rebuild.options
    rebuild.to_order = {
        name: Placement(options.server_type or old.server_type, options.location or old.location)
        for name, old in rebuild.to_order.items()
    }
    addresses = rebuild.stack.settings.hetzner(optional=True).primary_ips()
    bound = {(name.rpartition("-")[0], filled(ip.location).name) for name, ip in addresses.items()}
    rebuild.relocated = [
        name
        for name, new in rebuild.to_order.items()
        if any(node == name and location != new.location for node, location in bound)
    ]


def _choose_another(rebuild: Rebuild, wanted: Placement, offers: Sequence[Offer]) -> None:
    """Prompt for an alternative server type or location. Raises OpsError if none is chosen."""
    options = rebuild.options
    what = f"{wanted} is listed as unavailable"
    if offers and sys.stdin.isatty() and not (options.yes or options.dry_run):
        numbered = dict(enumerate(_offer_rows(rebuild, wanted, offers), start=1))
        table = aligned([(f"  {number}", *row) for number, row in numbered.items()])
        question = "\n".join([f"{what}. Choose an alternative:", *table, "  0  none for now"])
        if number := int(ask(question, one_of("0", *map(str, numbered)))):
            rebuild.options = replace(options, **offers[number - 1].placement._asdict())
            _apply_choice(rebuild)
            return
    anyway = f"To order it anyway: {rebuild.command(server_type=wanted.server_type)}"
    raise OpsError(what, f"{other_servers(rebuild, wanted, offers)}\n       {anyway}")


def other_servers(rebuild: Rebuild, wanted: Placement, offers: Sequence[Offer]) -> str:
    """Return advice on what to order when the `wanted` Hetzner server is unavailable.

    For each alternative in `offers`, it shows the price and the `ops rebuild` command to run.
    """
    lines = []
    for offer, row in zip(offers, aligned(_offer_rows(rebuild, wanted, offers)), strict=True):
        lines += [row, f"  {rebuild.command(**offer.placement._asdict())}"]
    return "\n       ".join(lines) or "Hetzner has no alternative now. Rerun the command later"


def _offer_rows(rebuild: Rebuild, wanted: Placement, offers: Sequence[Offer]) -> list[list[str]]:
    currency = rebuild.stack.settings.hetzner().pricing()["currency"]
    return [
        [
            str(offer.placement),
            offer.size,
            f"{currency} {offer.price:.2f} a month",
            "" if offer.placement.location == wanted.location else "new addresses",
        ]
        for offer in offers
    ]


def validate_options(rebuild: Rebuild) -> None:
    """Raise OpsError if the value of `--server-type` or `--location` is invalid for this stack."""
    options = rebuild.options
    cluster = rebuild.settings.cluster
    nearby = [name for name in ZONES if ZONES[name] == cluster.network_zone]
    fix = f"to list the alternatives: {rebuild.command(server_type='', location='')}"
    if options.location not in ("", *nearby):
        raise OpsError(f"--location must be one of {', '.join(nearby)}", fix)
    if options.server_type and not re.fullmatch(SERVER_TYPES, options.server_type):
        raise OpsError("--server-type must be an x86 type with at least 4 GB of memory", fix)


_CHECKS: Final[Mapping[str, Check]] = {
    "Hetzner": _hetzner,
    "Cloudflare": _cloudflare,
    "address": _address,
    "cluster": check_cluster,
    "downloads": _downloads,
    "images": images.check,
    "capacity": _capacity,
}
"""The preflight checks by name. Their order matters: later checks use earlier ones' results."""
