"""Finds a resource at Hetzner or Cloudflare by its name, and tells whether it is this stack's.

Only for what a killed run or a lost answer can leave behind. Kubernetes' plugin takes over objects
that exist already; a zone's settings always exist; keys, passwords and commands have no vendor.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

from cryptography import x509

from honeydue.clients.cloudflare import Record, public_name
from honeydue.clients.hetzner import Hetzner
from honeydue.clients.objects import filled
from honeydue.errors import OpsError
from ops.pulumi.stack import Stack

HETZNER: Final = "hcloud:"
CLOUDFLARE: Final = "cloudflare:"
VENDORS: Final = (HETZNER, CLOUDFLARE)
"""The prefixes of the vendors' resource types."""
SERVER: Final = "hcloud:index/server:Server"
_GET_BY_NAME: Final[Mapping[str, Callable[[Hetzner, str], Any]]] = {
    "hcloud:index/firewall:Firewall": Hetzner.firewall,
    "hcloud:index/network:Network": Hetzner.network,
    "hcloud:index/placementGroup:PlacementGroup": Hetzner.placement_group,
    "hcloud:index/primaryIp:PrimaryIp": Hetzner.primary_ip,
    SERVER: Hetzner.server,
    "hcloud:index/sshKey:SshKey": Hetzner.ssh_key,
}
"""The lookup method for each Hetzner resource type that has unique names."""
Inputs = Mapping[str, Any]
"""A resource's, as Pulumi's state has them."""


@dataclass(frozen=True, kw_only=True)
class Existing:
    """`id`: as Pulumi's state has it. `lacks`: the labels or the comment without which it is
    somebody else's; "" for ours."""

    id: str
    lacks: str = ""


class Vendors:
    """Asks with the stack's own tokens, at the addresses that Pulumi's plugins use too."""

    def __init__(self, stack: Stack) -> None:
        self._settings = stack.settings
        self._hetzner = self._settings.hetzner()
        self._cloudflare = self._settings.cloudflare()

    def unavailable(self, types: Iterable[str] = VENDORS) -> dict[str, OpsError]:
        """Asks the vendors of these resource types, briefly. Returns the prefix of each one that
        is silent or refuses the token, and its error."""
        settings = self._settings
        questions: dict[str, Callable[[], object]] = {
            HETZNER: lambda: settings.hetzner(optional=True).servers(),
            CLOUDFLARE: lambda: settings.cloudflare(optional=True).setting("ssl"),
        }
        errors = {}
        for prefix in sorted({f"{type_.partition(':')[0]}:" for type_ in types} & questions.keys()):
            try:
                questions[prefix]()
            except OpsError as error:
                errors[prefix] = error
        return errors

    def find(self, resource: Mapping[str, Any]) -> Existing | None:
        """`resource`: an entry of Pulumi's state. None: there is nothing by that name, or nothing
        that could be lost."""
        type_ = resource["type"]
        inputs = resource.get("inputs") or {}
        if type_ in _GET_BY_NAME:
            return self._named(type_, inputs)
        find = {
            "hcloud:index/networkSubnet:NetworkSubnet": self._subnet,
            "cloudflare:index/dnsRecord:DnsRecord": self._record,
            "cloudflare:index/ruleset:Ruleset": self._ruleset,
            "cloudflare:index/originCaCertificate:OriginCaCertificate": self._certificate,
            "cloudflare:index/zeroTrustAccessApplication:ZeroTrustAccessApplication": self._panel,
        }.get(type_)
        return find(inputs) if find else None

    def _named(self, type_: str, inputs: Inputs) -> Existing | None:
        resource = _GET_BY_NAME[type_](self._hetzner, inputs["name"])
        if resource is None:
            return None
        wanted = {key: inputs["labels"][key] for key in ("cluster", "stack")}
        lacks = [f"{k}={v}" for k, v in wanted.items() if resource.labels.get(k) != v]
        return Existing(id=str(resource.id), lacks=f"labels {', '.join(lacks)}" if lacks else "")

    def _subnet(self, inputs: Inputs) -> Existing | None:
        id_ = int(inputs["networkId"])
        cidr = inputs["ipRange"]
        subnets = filled(self._hetzner.network_by_id(id_).subnets)
        return next((Existing(id=f"{id_}-{cidr}") for s in subnets if s.ip_range == cidr), None)

    def _record(self, inputs: Inputs) -> Existing | None:
        """Find it by its comment, because it may be parked or point to a former address."""
        for record in self._records:
            if (public_name(record), record.type) != (public_name(inputs), inputs["type"]):
                continue
            if record.comment == inputs["comment"]:
                return Existing(id=record.id)
            if record.content == inputs["content"]:
                return Existing(id=record.id, lacks=f"comment {inputs['comment']}")
        return None

    @cached_property
    def _records(self) -> list[Record]:
        return self._cloudflare.records()

    def _panel(self, inputs: Inputs) -> Existing | None:
        """The login in front of the admin panel. Each host has at most one."""
        id_ = self._cloudflare.access_application_id(inputs["domain"])
        return Existing(id=id_) if id_ else None

    def _ruleset(self, inputs: Inputs) -> Existing | None:
        """A zone has one ruleset for each phase. An empty one belongs to nobody."""
        ruleset = self._cloudflare.ruleset(inputs["phase"])
        if ruleset and (ruleset.name == inputs["name"] or not ruleset.rules):
            return Existing(id=ruleset.id)
        return None

    def _certificate(self, inputs: Inputs) -> Existing | None:
        """Found by its public key: Cloudflare does not give the signing request back."""
        ours = x509.load_pem_x509_csr(inputs["csr"].encode()).public_key()
        for certificate in self._cloudflare.origin_certificates():
            pem = filled(certificate.certificate).encode()
            if x509.load_pem_x509_certificate(pem).public_key() == ours:
                return Existing(id=filled(certificate.id))
        return None


def require_vendors(stack: Stack, types: Iterable[str]) -> None:
    """Before the first change: raises the error of a vendor that these resource types need."""
    if needed := [type_ for type_ in types if type_.startswith(VENDORS)]:
        for error in Vendors(stack).unavailable(needed).values():
            raise error
