"""Plans a rebuild, and describes the plan for the operator to confirm."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from typing import Final

from honeydue.config import changes, release_settings
from honeydue.config.images import Digests
from honeydue.config.operation import Operation, Restore
from honeydue.config.settings import Settings
from honeydue.errors import OpsError
from honeydue.hetzner.stock import Placement
from honeydue.release.history.history import History
from honeydue.release.planning import restore
from honeydue.release.planning.plan import Plan
from honeydue.release.planning.summary import Label, Line, describe_changes, summarize
from ops.cluster.live import Live
from ops.cluster.losses import Losses
from ops.pulumi.stack import Stack
from ops.terminal import paint

_NODES: Final = "honeydue:cluster.nodes"


@dataclass(frozen=True, kw_only=True)
class Options:
    """The command line of `ops rebuild`."""

    new_keys: bool = False
    from_file: bool = False
    build: bool = False
    server_type: str = ""
    location: str = ""
    dry_run: bool = False
    yes: bool = False
    allow_danger: bool = False
    break_lock: bool = False


@dataclass
class Rebuild:
    """What `ops rebuild` will do to restore a stack after a disaster.

    `stack` reads the operator's settings file, and `draft` a temporary copy with the settings to
    apply. The preflight checks record their findings here, such as the missing servers.
    """

    stack: Stack
    draft: Stack
    options: Options
    operation: Operation
    """A restore of the intended release. With --from-file or without a history, a deploy."""
    history: History
    reinstall_all: bool = False
    """Recreate the cluster even if it is healthy."""
    losses: Losses = field(default_factory=Losses)
    to_order: dict[str, Placement] = field(default_factory=dict)
    relocated: Sequence[str] = ()
    """The nodes that will change location, and therefore need new IP addresses."""
    unready: Sequence[str] = ()
    """The nodes that are not Ready although their servers are running."""
    new_address: str = ""
    """This machine's address, if the firewall or the config file does not allow it yet."""
    digests: Digests = field(default_factory=dict)
    """The digests of the container images that already exist, and so need no build."""
    tagged: Sequence[str] = ()
    """The services whose images were looked up by registry tag, as their digests were unknown."""
    knows_losses: bool = False
    knows_own_address: bool = False
    reaches_cloudflare: bool = False
    project_is_empty: bool = False
    """True if the Hetzner project does not contain this cluster's network."""

    @property
    def settings(self) -> Settings:
        if isinstance(self.operation, Restore):
            file = self.draft.settings.decrypted()
            return restore.plan(self.stack.name, self.history, self.operation, file).settings
        return self.draft.settings.checked()

    @property
    def replaces_keys(self) -> bool:
        return self.options.new_keys or self.losses.keys_missing

    @property
    def is_full(self) -> bool:
        """True if the whole cluster will be recreated, rather than only its missing nodes."""
        return self.reinstall_all or self.replaces_keys or self.losses.cluster_lost

    @property
    def to_reinstall(self) -> Sequence[str]:
        return self.losses.servers if self.is_full else ()

    @property
    def to_power_off_first(self) -> Collection[str]:
        """The servers to power off before `pulumi up` creates the replacement cluster.

        Old nodes must not contact the new cluster, so these are normally all servers that will be
        reinstalled. But if the new cluster gets new CA keys and tokens, old nodes cannot
        authenticate to it. Nodes that are still in the stack config then stay on, to serve users
        while missing servers are created.
        """
        if self.replaces_keys and self.to_order:
            return {*self.to_reinstall} - {node.name for node in self.settings.cluster.nodes}
        return self.to_reinstall

    @property
    def to_build(self) -> list[str]:
        builds = self.settings.builds
        return [name for name in builds if builds[name].key(name) not in self.digests]

    @property
    def dead_nodes(self) -> list[str]:
        """The missing, powered-off or unready nodes, which should be taken out of DNS.

        Empty if no working node would remain, or if Cloudflare's API is unreachable.
        """
        dead = {*self.to_order, *self.losses.lost, *self.losses.off, *self.unready}
        return sorted(dead) if {*self.losses.servers} - dead and self.reaches_cloudflare else []

    @property
    def uses_the_file(self) -> bool:
        return not isinstance(self.operation, Restore)

    def command(self, **other: str | bool) -> str:
        """Return the current `ops rebuild` command line, with the options in `other` changed."""
        words = ["ops rebuild"]
        for name, given in (asdict(self.options) | other).items():
            if given:
                words.append(f"--{name.replace('_', '-')}" + ("" if given is True else f" {given}"))
        if self.stack.named:
            words.append(f"--stack {self.stack.full_name}")
        return " ".join(words)

    def release_plan(self, live: Live) -> Plan:
        """Return the application release that `pulumi up` will deploy, as a plan of changes.

        An image that is not built yet gets a placeholder digest, so that it counts as changed.
        """
        unbuilt = [self.settings.builds[name].key(name) for name in self.to_build]
        plan = (Live(live.history) if self.is_full else live).plan(self.draft, self.operation)
        return replace(plan, built=self.digests | dict.fromkeys(unbuilt, f"sha256:{0:064}"))


def write_placements(rebuild: Rebuild, stack: Stack) -> None:
    """Save `--server-type` and `--location` in the stack file, for each server to be created."""
    chosen = {"serverType": rebuild.options.server_type, "location": rebuild.options.location}
    names = [node.name for node in rebuild.settings.cluster.nodes]
    for name in rebuild.to_order:
        for setting in filter(chosen.get, chosen):
            if not stack.settings.get(_NODES):
                stack.settings.set(_NODES, [{"name": one} for one in names])
            stack.settings.set(f"{_NODES}[{names.index(name)}].{setting}", chosen[setting])


def describe(rebuild: Rebuild, live: Live) -> Iterator[Line]:
    """Yield the lines that describe what the rebuild will do, for the operator to confirm."""
    yield "backend", rebuild.stack.backend.url()
    yield "servers", str(rebuild.losses)
    if rebuild.dead_nodes:
        yield "DNS", f"{', '.join(rebuild.dead_nodes)} will be removed from DNS first"
    if rebuild.new_address:
        yield "firewall", f"this machine's address {rebuild.new_address} will be allowed"
    yield from _servers(rebuild)
    yield from _release(rebuild, live)
    for drift in live.drifts if rebuild.is_full else ():
        yield "drift", paint(f"the manual change to {drift.name} will be lost", "yellow")
    if rebuild.tagged:
        yield "images", f"{', '.join(rebuild.tagged)} will use the image tagged with the commit"
        yield "", f"If someone else may have pushed that tag: {rebuild.command(build=True)}"
    if rebuild.to_build:
        yield "images", f"{', '.join(rebuild.to_build)} will be built"


def _servers(rebuild: Rebuild) -> Iterator[Line]:
    configured = [node.name for node in rebuild.settings.cluster.nodes]
    for name in rebuild.to_reinstall:
        if name in configured:
            yield "reinstall", paint(f"{name}, which erases its disk", "red")
        else:
            yield "power off", paint(f"{name}, which is not in {_NODES}", "red")
    for name, placement in rebuild.to_order.items():
        addresses = ", with new addresses" if name in rebuild.relocated else ""
        yield "order", f"{name}: {placement}{addresses}"
    if rebuild.replaces_keys:
        yield "keys", "will be replaced"


def _release(rebuild: Rebuild, live: Live) -> Iterator[Line]:
    plan = rebuild.release_plan(live)
    file = rebuild.stack.settings.file.name
    source = f"from revision {plan.target.number}" if plan.target else f"from {file}"
    reason = "" if live.history.current else ", because the Pulumi state has no deployed release"
    yield Label.RELEASE, f"{plan.release.commit} {source}{reason}".strip()
    omitted = (Label.RELEASE, Label.EGRESS, Label.VERIFY)
    yield from (line for line in summarize(plan) if line[0] not in omitted)
    with suppress(OpsError):
        written = release_settings.release_of(rebuild.stack.settings.decrypted())
        restored = plan.release.settings
        if edits := changes.difference(restored, written):
            yield (
                "ignored",
                f"these changes in {file}. To apply them, run `{rebuild.command(from_file=True)}`:",
            )
            pairs = {path: (changes.value(restored, path), edits[path]) for path in edits}
            yield from (("", f"  {label} {text}") for label, text in describe_changes(pairs))
