"""The fake Hetzner endpoints for primary IPs, the public addresses of servers.

Addresses are never reused, so a stale reference cannot reach another server.
"""

from ipaddress import IPv4Address, IPv6Network
from typing import Any, Literal

from rehearsal.clouds.hetzner.cloud import Cloud, Labels, get, take_number
from rehearsal.clouds.hetzner.dialect import refuse
from rehearsal.clouds.hetzner.offers import LOCATIONS, Record, pick
from rehearsal.clouds.http import Call, Reply

Version = Literal["ipv4", "ipv6"]


def create(cloud: Cloud, call: Call, version: Version, location: str, **about: Any) -> Record:
    """Create an unassigned primary IP."""
    number = take_number(call.state, f"next_{version}")
    # 254 addresses of each /24: .0 and .255 look wrong to people and to some software.
    ip = (
        IPv4Address(f"127.{cloud.block}.{(number - 1) // 254}.{(number - 1) % 254 + 1}")
        if version == "ipv4"
        else IPv6Network((0x20010DB8 << 96 | number << 64, 64))
    )
    place = pick(LOCATIONS, location, "location")
    about |= {"type": version, "ip": str(ip), "location": place, "protection": {"delete": False}}
    return cloud.add(call, "primary_ips", blocked=False, dns_ptr=[], **about)


def shown(call: Call, address: Record) -> Record:
    servers = call.state["servers"].values()
    owner = next((s["id"] for s in servers if s[address["type"]] == address["id"]), None)
    # Before August 2026, Hetzner's `assignee_type` was "server" even for an unassigned IP.
    return {**address, "assignee_id": owner, "assignee_type": "server" if owner else "unassigned"}


def assign(call: Call, address: Record, server: Record, version: str) -> None:
    """Assign the primary IP to the server, or raise the error that Hetzner would return."""
    if address["type"] != version:
        raise refuse("primary_ip_version_mismatch", f"primary IP is not of type {version}")
    if shown(call, address)["assignee_id"]:
        raise refuse("primary_ip_assigned", "primary IP is already assigned to a server")
    of_address, of_server = address["location"]["name"], server["location"]["name"]
    if of_address != of_server:
        # Hetzner kept this error code after it removed datacenters from its API.
        message = f"primary IP is in {of_address}, the server in {of_server}"
        raise refuse("primary_ip_datacenter_mismatch", message)
    server[version] = address["id"]


def declare(cloud: Cloud) -> None:
    app = cloud.app

    def leave(call: Call, address: Record) -> None:
        if shown(call, address)["assignee_id"]:
            # Until May 2026, Hetzner unassigned the IP automatically.
            raise refuse("must_be_unassigned", "primary IP must be unassigned before deletion")

    cloud.collection("primary_ips", leave, shown)

    @app.route("POST", "/primary_ips", ignored={"assignee_type"})  # it can only be "server"
    def create_address(
        call: Call,
        *,
        name: str,
        type: Version,
        location: str,
        auto_delete: bool = False,
        labels: Labels = None,
    ) -> Reply:
        about = {"name": name, "labels": labels, "auto_delete": auto_delete}
        address = create(cloud, call, type, location, **about)
        return Reply({"primary_ip": shown(call, address), "action": None}, 201)

    # The official provider calls this before it deletes a previously assigned IP.
    @app.route("POST", "/primary_ips/<int:id>/actions/unassign")
    def unassign_address(call: Call) -> Reply:
        address = cloud.unlocked(call, "primary_ips")
        owner = shown(call, address)["assignee_id"]
        if owner is None:
            raise refuse("primary_ip_not_assigned", "primary IP is not assigned")
        server = get(call.state, "servers", owner)
        if server["power"] == "on":
            raise refuse("server_not_stopped", "server is not stopped")
        server[address["type"]] = None
        return cloud.acted(call, "unassign_primary_ip", primary_ip=address, server=server)
