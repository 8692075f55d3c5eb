"""Data that simulated kubelets share: pod IPs, and local processes that replace containers."""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from rehearsal.home import Home
from rehearsal.kubelet.router import Router

Address = tuple[str, int]


@dataclass(frozen=True)
class PodEndpoint:
    """Describes how the local simulation handles requests to one pod.

    If a local process runs the pod, `ports` maps each pod port to that process's address.
    Otherwise the simulation responds for the pod, with HTTP 200 for `/` and `/api/health/`, and
    with the status `fake_status` for all other paths.
    """

    name: str
    image: str  # the image's digest
    fake_status: int = 0
    ports: Mapping[int, Address] = field(default_factory=dict)
    has_pages: bool = False
    """True if the simulation serves `/` as an HTML page, with files that no other image has."""


@dataclass(frozen=True)
class Container:
    """A container's resolved command and environment, with mount paths rewritten to local paths."""

    command: list[str]  # empty for the image's entrypoint, which is unknown here
    arguments: list[str]
    environment: dict[str, str]
    address: str  # the pod's IP
    namespace: str
    paths: Mapping[str, str]
    """Paths in the container → those on this machine."""


@dataclass(frozen=True)
class Program:
    """A local process that substitutes for a container.

    `environment` adds to the container's variables. `ports` maps container ports to local
    addresses.
    """

    command: list[str]
    environment: Mapping[str, str] = field(default_factory=dict)
    ports: Mapping[int, Address] = field(default_factory=dict)


Start = Callable[[Container, "Kubelets"], Program | None]
"""Returns the process for a container, or None to simulate that container as usual."""


@dataclass(eq=False)
class Kubelets:
    """Data shared by all simulated kubelets of one cluster, mainly for routing traffic to pods.

    `programs` maps a short image name, or `<namespace>/<container name>`, to a function that
    returns the local process to run in place of that container.
    """

    home: Home
    programs: Mapping[str, Start] = field(default_factory=dict)
    pods: dict[str, PodEndpoint] = field(default_factory=dict)
    """Pods by IP address.

    A terminated pod is kept until its address is reused, because Traefik routes to it until its
    endpoints update. Pods on a powered-off node are removed immediately.
    """
    router: Router = field(default_factory=Router)

    def at(self, address: str, port: int) -> Address | None:
        """Return the local address of a pod's port, or None if no process serves it."""
        pod = self.pods.get(address)
        return pod.ports.get(port) if pod else None


def image_name(image: str) -> str:
    """Return an image's short name, without its registry, owner, tag or digest.

    `registry.test/admin/honeydue-redis:8@sha256:…` → `honeydue-redis`
    """
    return re.split("[:@]", image.rpartition("/")[2])[0]
