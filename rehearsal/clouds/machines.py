"""The interface between the fake Hetzner API and the processes that simulate its servers.

The API only stores server records. A `Datacenter` (see `rehearsal.cluster`) runs them.
"""

from dataclasses import dataclass
from typing import Protocol


@dataclass(frozen=True)
class Machine:
    """A server's properties, as its metadata service and hypervisor would report them."""

    id: int
    name: str
    user_data: str
    public_ipv4: str | None
    """The server's primary IPv4, simulated by a unique loopback address (127.x.y.z)."""
    private_ipv4: str | None
    """The server's private IP, or None until it is attached to a network after powering on."""
    network_id: int | None
    cores: int
    memory_gb: float
    disk_gb: int


class Datacenter(Protocol):
    """Runs the simulated servers behind the fake Hetzner API.

    The API calls these methods after it has stored a change to a server.
    They do not wait for the server to boot.
    """

    def start(self, machine: Machine) -> None:
        """Power on the server, reusing its disk if it has run before."""

    def update(self, machine: Machine) -> None:
        """Apply a changed network attachment to a running server."""

    def stop(self, server_id: int) -> None:
        """Power off the server and keep its disk."""

    def destroy(self, server_id: int) -> None:
        """Stop the server and delete its disk."""

    def reboot(self, machine: Machine) -> None:
        """Restart the server and keep its disk."""

    def rebuild(self, machine: Machine) -> None:
        """Reimage the disk with the current user_data, then power on."""

    def erase(self, machine: Machine) -> None:
        """Replace the disk of a machine that is off, and leave it off."""
