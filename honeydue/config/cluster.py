"""honeydue:cluster and honeydue:operator: the servers, and who may reach them."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import IPv4Address, IPv4Network, IPv6Network
from itertools import count
from typing import Annotated, Final, Literal, Self

from pydantic import (
    AfterValidator,
    BeforeValidator,
    Field,
    SecretStr,
    field_validator,
    model_validator,
)

from honeydue.config import networks, validators, versions
from honeydue.config.base import Error, Section, refuse, secret, text
from honeydue.config.validators import matching, one_of

# Hetzner's locations, with their network zones (docs.hetzner.com, 2026-11).
ZONES: Final = {
    "fsn1": "eu-central",
    "nbg1": "eu-central",
    "hel1": "eu-central",
    "ash": "us-east",
    "hil": "us-west",
    "sin": "ap-southeast",
}
API_PORT: Final = 6443
# For the shell: the address of this machine, as Cloudflare sees it.
_OWN_ADDRESS: Final = "\"$(curl -4s https://cloudflare.com/cdn-cgi/trace | sed -n 's/^ip=//p')/32\""


OperatorNetwork = Annotated[IPv4Network | IPv6Network, BeforeValidator(validators.operator_network)]
Location = Annotated[str, AfterValidator(one_of(*ZONES))]
SshPublicKey = Annotated[str, AfterValidator(validators.ssh_public_key)]
ClusterName = Annotated[
    str, text(r"[a-z0-9]([a-z0-9-]{0,38}[a-z0-9])?", "lower-case letters, digits and -")
]
# Its private address follows from the number.
NodeName = Annotated[str, text(r"[a-z0-9-]{1,50}-([1-9][0-9]?|1[0-9]{2}|200)", "<name>-<1 to 200>")]
# Images are built for amd64 (CAX is Arm), and a manager with workloads needs 4 GB.
SERVER_TYPES: Final = r"(?!cx11|cpx1[12])(cx|cpx|ccx)[0-9]{2}"
ServerType = Annotated[str, text(SERVER_TYPES, "x86 with 4 GB or more, such as cx33")]
K3sRelease = Annotated[
    str, text(versions.K3S_PATTERN + "@sha256:[0-9a-f]{64}", "<version>@sha256:<checksum>")
]
HcloudToken = Annotated[SecretStr, secret(matching(r"[A-Za-z0-9]{64}", "64 letters and digits"))]


class Operator(Section):
    """Who may reach the API server (6443) and ssh (22), and the key that every server gets."""

    api_cidrs: tuple[OperatorNetwork, ...] = Field(examples=[_OWN_ADDRESS])
    # Empty: port 22 is closed.
    ssh_cidrs: tuple[OperatorNetwork, ...] = Field(default=(), examples=[_OWN_ADDRESS])
    ssh_public_key: SshPublicKey = Field(examples=['"$(cat ~/.ssh/id_ed25519.pub)"'])

    @field_validator("api_cidrs")
    @classmethod
    def _at_least_one(cls, cidrs: tuple[OperatorNetwork, ...]) -> tuple[OperatorNetwork, ...]:
        if not cidrs:
            raise ValueError("is empty, and `pulumi up` itself must reach the API server")
        if all(cidr.version == 6 for cidr in cidrs):
            cause = "is missing: the API servers are reached by IPv4, and all others are IPv6"
            refuse(((len(cidrs),), cause, ""))
        return cidrs


class NodeSettings(Section):
    """One server. Its number (`honeydue-2` → 2) gives its private address: host 10 + number."""

    name: NodeName
    # A manager has a member of etcd and an API server, and runs pods too. An agent only runs pods.
    role: Literal["manager", "agent"] = "manager"
    # A server keeps both. For another one, the node leaves, and a new number joins.
    server_type: ServerType = "cx33"
    location: Location | None = None  # None: the cluster's

    @property
    def number(self) -> int:
        return int(self.name.rpartition("-")[2])


class ClusterSettings(Section):
    """honeydue:cluster: the nodes, and where they stand."""

    # Servers, network and images are named after it. Each stack needs its own.
    name: ClusterName
    location: Location = "nbg1"
    nodes: tuple[NodeSettings, ...]  # by default three managers

    @model_validator(mode="after")
    def _one_cluster(self) -> Self:
        refuse(*_node_errors(self))
        return self

    @property
    def managers(self) -> tuple[NodeSettings, ...]:
        return tuple(node for node in self.nodes if node.role == "manager")

    @property
    def bootstrap_node(self) -> NodeSettings:
        """The one node that may found the cluster, when no peer answers it."""
        return self.managers[0]

    def private_ip(self, node: NodeSettings) -> IPv4Address:
        """`honeydue-1` has 10.10.1.11."""
        return networks.NODES[10 + node.number]

    @property
    def network_zone(self) -> str:
        return ZONES[self.location]

    def location_of(self, node: NodeSettings) -> str:
        return node.location or self.location


def _node_errors(cluster: ClusterSettings) -> Iterator[Error]:
    if len(cluster.managers) not in (1, 3, 5, 7):
        yield ("nodes",), "must have 1, 3, 5 or 7 managers: etcd needs a majority", ""
    names = [node.name for node in cluster.nodes]
    possible = (f"{cluster.name}-{number}" for number in count(1))
    free = next(name for name in possible if name not in names)
    for index, node in enumerate(cluster.nodes):
        if node.name != f"{cluster.name}-{node.number}" or node.name in names[:index]:
            cause = f"must be {cluster.name}- and a number that no other has"
            yield ("nodes", index, "name"), cause, free
        if ZONES[cluster.location_of(node)] != cluster.network_zone:
            cause = f"is not in {cluster.network_zone}, the zone of {cluster.location}"
            yield ("nodes", index, "location"), cause, ""
