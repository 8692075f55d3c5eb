"""What the nodes' pods share: where their processes are, and what runs in an image's place."""

import re
import socket
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from rehearsal.home import Home
from rehearsal.kubelet.router import Router

Address = tuple[str, int]


@dataclass(frozen=True)
class Known:
    """A pod. `answers`: the status with which the pods' network (rehearsal/traffic/pods.py) answers
    in its place; 0: a process answers, and `ports` says where each port of the pod listens."""

    name: str
    image: str  # its digest
    answers: int = 0
    ports: Mapping[int, Address] = field(default_factory=dict)


@dataclass(frozen=True)
class Container:
    """What a container is given. The folders that are mounted in it are folders of this machine,
    and their paths stand in its arguments and variables instead of those in the container."""

    command: list[str]  # empty: the image's own, which nobody knows here
    arguments: list[str]
    environment: dict[str, str]
    address: str  # the pod's
    namespace: str
    paths: Mapping[str, str]
    """Paths in the container → those on this machine."""


@dataclass(frozen=True)
class Program:
    """What runs on this machine in a container's place. `environment`: what it gets besides the
    container's variables; `ports`: the container's → where it listens."""

    command: list[str]
    environment: Mapping[str, str] = field(default_factory=dict)
    ports: Mapping[int, Address] = field(default_factory=dict)


Start = Callable[[Container, "Kubelets"], Program]


@dataclass(eq=False)
class Kubelets:
    """What the nodes of one private network share. `programs`: by `image_name`."""

    home: Home
    programs: Mapping[str, Start] = field(default_factory=dict)
    pods: dict[str, Known] = field(default_factory=dict)
    """By address. One that has ended stays until another one gets its address, since Traefik asks
    it until it has heard of its end; those of a node without power are gone at once."""
    router: Router = field(default_factory=Router)

    def at(self, address: str, port: int) -> Address | None:
        """Where that port of a pod's process listens."""
        pod = self.pods.get(address)
        return pod.ports.get(port) if pod else None

    def connect(self, node: str, address: str, port: int) -> socket.socket | None:
        """Connect from a node, by its private address, to a pod. None: nothing leads there."""
        if at := self.at(address, port):
            return socket.create_connection(at)
        network = self.router.nodes.get(node)
        return network.connect(address, port) if network else None


def image_name(image: str) -> str:
    """`registry.test/admin/honeydue-redis:8@sha256:…` → `honeydue-redis`"""
    return re.split("[:@]", image.rpartition("/")[2])[0]
