"""Private networks and the addresses in them. Rules: docs.hetzner.com, Cloud, Networks, FAQ."""

from ipaddress import IPv4Address, IPv4Network
from typing import Annotated, Literal

from pydantic import AfterValidator, Strict

from rehearsal.clouds.hetzner.cloud import Cloud, Labels, get
from rehearsal.clouds.hetzner.dialect import invalid, refuse
from rehearsal.clouds.hetzner.offers import ZONES, Record
from rehearsal.clouds.http import Call, Reply, State


def _private(network: IPv4Network) -> IPv4Network:
    if not network.is_private or network.prefixlen > 30:
        raise ValueError("must be a private network (RFC 1918), /30 or larger")
    return network


Range = Annotated[IPv4Network, Strict(False), AfterValidator(_private)]
Address = Annotated[IPv4Address, Strict(False)]


def members(state: State, network: Record) -> list[tuple[Record, Record]]:
    """Return (server, attachment) for each server in the network."""
    return [
        (server, attached)
        for server in state["servers"].values()
        for attached in server["private_net"]
        if attached["network"] == network["id"]
    ]


def attach(state: State, network: Record, server: Record, address: IPv4Address) -> None:
    """Attach the server to the private network with this IP, or raise Hetzner's API error."""
    there = members(state, network)
    if any(other is server for other, _ in there):
        raise refuse("server_already_attached", "server is already attached to network")
    subnets = [IPv4Network(subnet["ip_range"]) for subnet in network["subnets"]]
    subnet = next((subnet for subnet in subnets if address in subnet), None)
    if subnet is None:
        raise invalid("ip", f"{address} is in none of the network's subnets")
    if network["subnets"][0]["network_zone"] != server["location"]["network_zone"]:
        raise refuse("no_subnet_available", "no subnet is in the server's network zone")
    in_use = {network["subnets"][0]["gateway"], *(attachment["ip"] for _, attachment in there)}
    in_use |= {str(subnet.network_address), str(subnet.broadcast_address)}
    if str(address) in in_use:
        raise refuse("ip_not_available", f"IP {address} is not available")
    mac = f"8600{server['id']:08x}"
    attached = {
        "network": network["id"],
        "ip": str(address),
        "alias_ips": [],
        "mac_address": ":".join(mac[i : i + 2] for i in range(0, 12, 2)),
    }
    server["private_net"].append(attached)


def declare(cloud: Cloud) -> None:
    app = cloud.app

    def leave(call: Call, network: Record) -> None:
        # As documented: servers that are attached are detached, and that is no error.
        for server, attached in members(call.state, network):
            server["private_net"].remove(attached)
            cloud.notify_update(call, server)

    def shown(call: Call, network: Record) -> Record:
        return network | {"servers": [server["id"] for server, _ in members(call.state, network)]}

    cloud.collection("networks", leave, shown)

    @app.route("POST", "/networks")
    def create_network(
        call: Call,
        name: str,
        ip_range: Range,
        labels: Labels = None,
        expose_routes_to_vswitch: bool = False,
    ) -> Reply:
        if ip_range.prefixlen > 24:
            raise invalid("ip_range", "must be /24 or larger")
        about = {"ip_range": str(ip_range), "expose_routes_to_vswitch": expose_routes_to_vswitch}
        more = {"subnets": [], "routes": [], "servers": [], "protection": {"delete": False}}
        return Reply({"network": cloud.add(call, "networks", name, labels, **about, **more)}, 201)

    @app.route("POST", "/networks/<int:id>/actions/add_subnet")
    def add_subnet(
        call: Call,
        type: Literal["cloud", "server"],  # the rehearsal has no vSwitch
        ip_range: Range,
        network_zone: str,
    ) -> Reply:
        network = cloud.unlocked(call, "networks")
        whole = IPv4Network(network["ip_range"])
        if network_zone not in ZONES.values():
            raise invalid("network_zone", f"network zone {network_zone!r} does not exist")
        if not ip_range.subnet_of(whole):
            raise invalid("ip_range", f"{ip_range} is not inside the network's {whole}")
        if any(ip_range.overlaps(IPv4Network(other["ip_range"])) for other in network["subnets"]):
            raise invalid("ip_range", f"{ip_range} overlaps another subnet of the network")
        # The first address of the whole network is the gateway of every subnet.
        subnet = {"type": type, "ip_range": str(ip_range), "network_zone": network_zone}
        network["subnets"].append({**subnet, "gateway": str(whole[1])})
        return cloud.acted(call, "add_subnet", network=network)

    @app.route("POST", "/networks/<int:id>/actions/delete_subnet")
    def delete_subnet(call: Call, ip_range: Range) -> Reply:
        network = cloud.unlocked(call, "networks")
        subnets = [subnet for subnet in network["subnets"] if subnet["ip_range"] == str(ip_range)]
        if not subnets:
            raise refuse("not_found", "subnet not found in network")
        if any(
            IPv4Address(attachment["ip"]) in ip_range
            for _, attachment in members(call.state, network)
        ):
            # The provider retries when it sees this code and message.
            raise refuse("service_error", "cannot remove subnet because servers are attached to it")
        network["subnets"].remove(subnets[0])
        return cloud.acted(call, "delete_subnet", network=network)

    # Server actions

    # Our servers have no alias IPs, so that field is ignored.
    @app.route("POST", "/servers/<int:id>/actions/attach_to_network", ignored={"alias_ips"})
    def attach_to_network(call: Call, network: int, ip: Address) -> Reply:
        server, attached = cloud.unlocked(call, "servers"), get(call.state, "networks", network)
        attach(call.state, attached, server, ip)
        cloud.notify_update(call, server)
        return cloud.acted(call, "attach_to_network", server=server, network=attached)
