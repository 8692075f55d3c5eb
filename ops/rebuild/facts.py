"""Observes everything that a rebuild depends on. It changes nothing, and asks nothing."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from enum import StrEnum

from hcloud.server_types import ServerType

from honeydue.clients.kubernetes.objects import filled
from honeydue.config.changes import IMAGES
from honeydue.config.models.settings import Settings
from honeydue.config.operation import Deploy, with_skips
from honeydue.errors import OpsError
from honeydue.hetzner.check_plan import Project, refuse_changed
from honeydue.k3s.releases import K3s
from honeydue.release.planning.next_steps import Situation
from honeydue.release.planning.plan import Plan
from honeydue.release.planning.restore import intended
from honeydue.release.verification import smoke_test
from ops.cluster.observed import Observed
from ops.cluster.survey import Survey
from ops.pulumi.stack import Stack
from ops.rebuild import images
from ops.rebuild.images import FoundImages
from ops.rebuild.options import Options
from ops.vendors import backups, firewall, k3s, tokens
from ops.vendors.inventory import SERVER


class Subject(StrEnum):
    """What a preflight check is about, in the order in which the results are printed."""

    SETTINGS = "settings"
    HETZNER = "Hetzner"
    CLOUDFLARE = "Cloudflare"
    ADDRESS = "address"
    CLUSTER = "cluster"
    DOWNLOADS = "downloads"
    IMAGES = "images"
    BACKUP = "backup"
    CAPACITY = "capacity"
    DANGER = "DANGER"


@dataclass(frozen=True, kw_only=True)
class Account:
    """What the Hetzner project contains and offers."""

    server_names: frozenset[str]
    """All servers, including those of other stacks."""
    has_network: bool = True
    address_locations: Mapping[str, str] = field(default_factory=dict)
    """The location of each primary IP, by its name, such as `honeydue-1-ipv4`."""
    server_types: Sequence[ServerType] = ()
    currency: str = "EUR"


@dataclass(frozen=True, kw_only=True)
class VendorFacts:
    """What the vendors have reported, apart from the survey of the nodes."""

    account: Account | None
    """None if it could not be read."""
    images: FoundImages = field(default_factory=FoundImages)
    own_address: str = ""
    """This machine's public address, or "" if it is unknown."""
    firewall_blocks: bool = False
    errors: Mapping[Subject, OpsError] = field(default_factory=dict)
    warnings: Sequence[tuple[Subject, OpsError]] = ()


@dataclass(frozen=True, kw_only=True)
class Facts:
    survey: Survey
    vendors: VendorFacts
    release: Plan
    """What `pulumi up` will do. An image that is not built yet has a placeholder digest."""
    situation: Situation
    backend: str = ""
    has_cluster_in_state: bool = True
    servers_in_state: Sequence[str] = ()
    is_serving: bool = False
    """True if a public URL is healthy, or is hidden by a login or a challenge.

    It is checked only if servers would be erased.
    """

    @property
    def settings(self) -> Settings:
        return self.release.settings


def observe(stack: Stack, survey: Survey, options: Options) -> Facts:
    """Collect the facts. Raises OpsError if the settings are invalid."""
    observed = Observed.after_survey(stack, survey)
    restore = None if options.from_file else intended(observed.history, "rebuild")
    operation = with_skips(restore or Deploy(action="rebuild", command=options.command()))
    with stack.draft() as draft:
        if restore:  # The file's digests may belong to another build of the same commit.
            draft.settings.write({IMAGES: None})
        release = observed.plan(draft, operation)

    vendors = query_vendors(stack, release, options)
    is_serving = False
    if survey.losses.servers and options.recreates_cluster(survey.losses):
        results = smoke_test.check_urls(release.settings.services)
        is_serving = any(result.blocked or not result.error for result in results)
    servers = stack.backend.state().entries(SERVER)
    return Facts(
        survey=survey,
        vendors=vendors,
        release=_with_images(release, vendors.images),
        situation=observed.situation(stack),
        backend=stack.backend.url(),
        has_cluster_in_state=bool(stack.outputs()),
        servers_in_state=[server["inputs"]["name"] for server in servers],
        is_serving=is_serving,
    )


def _with_images(release: Plan, found: FoundImages) -> Plan:
    unbuilt = [release.settings.builds[name].key(name) for name in found.to_build]
    return replace(release, built=found.digests | dict.fromkeys(unbuilt, f"sha256:{0:064}"))


def query_vendors(stack: Stack, release: Plan, options: Options) -> VendorFacts:
    """Query each vendor, whichever others fail."""
    settings, history = release.settings, release.history
    errors: dict[Subject, OpsError] = {}
    warnings: list[tuple[Subject, OpsError]] = []

    @contextmanager
    def querying(subject: Subject) -> Iterator[None]:
        try:
            yield
        except OpsError as error:
            errors[subject] = error

    account = None
    with querying(Subject.HETZNER):
        hetzner = stack.settings.hetzner(optional=True)
        project = Project.read(hetzner, settings.labels)
        addresses = hetzner.primary_ips().items()
        account = Account(
            server_names=project.names,
            has_network=bool(hetzner.network(settings.cluster.name)),
            address_locations={name: str(filled(ip.location).name) for name, ip in addresses},
            server_types=hetzner.server_types(),
            currency=hetzner.pricing()["currency"],
        )
        hetzner.require_write_access()
        refuse_changed(settings.cluster, project)

    with querying(Subject.CLOUDFLARE):
        cloudflare = stack.settings.cloudflare(optional=True)
        cloudflare.records()
        if warning := tokens.permission_warning(cloudflare, tokens.FOR_A_REBUILD):
            warnings.append((Subject.CLOUDFLARE, warning))

    own_address, firewall_blocks = "", False
    with querying(Subject.ADDRESS):
        address = firewall.own_address()
        own_address, firewall_blocks = address, firewall.blocks(stack, address)

    # Only a warning: a node may reach a registry that this machine cannot.
    for image, why in images.unavailable_prebuilt(settings).items():
        what = f"a new node may be unable to pull {image.partition('@')[0]}: {why}"
        warnings.append((Subject.DOWNLOADS, OpsError(what)))
    with querying(Subject.DOWNLOADS):
        k3s.verify(K3s.read(settings.k3s))

    known = settings.images if release.target else history.known_digests(settings)
    trusts_tags = not (history.deployed_release or options.build or options.new_keys)
    found = images.find(settings, known, stack.folder, trusts_tags=trusts_tags)
    if _with_images(release, found).takes_a_backup:
        with querying(Subject.BACKUP):
            backups.snapshots(stack)

    return VendorFacts(
        account=account,
        images=found,
        own_address=own_address,
        firewall_blocks=firewall_blocks,
        errors=errors,
        warnings=warnings,
    )
