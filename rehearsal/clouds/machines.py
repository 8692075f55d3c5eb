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
    """A loopback address (127.x.y.z) that only this machine has: its primary IPv4."""
    private_ipv4: str | None
    """None until the server is attached to a network, which real Hetzner does after the start."""
    network_id: int | None
    cores: int
    memory_gb: float
    disk_gb: int


class Datacenter(Protocol):
    """Runs servers. The API calls it after storing a change, and its methods must not block."""

    def start(self, machine: Machine) -> None:
        """Power on. A machine that was on before keeps its disk."""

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
