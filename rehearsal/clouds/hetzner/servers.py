"""Server endpoints, including fault injection.

Also serves SSH keys, placement groups, server types, locations and images.
"""

from collections.abc import Callable, Sequence
from itertools import product
from typing import Annotated, Final, Literal

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.hashes import MD5
from cryptography.hazmat.primitives.serialization import load_ssh_public_key, ssh_key_fingerprint
from pydantic import Field
from typing_extensions import TypedDict

from rehearsal.clouds.hetzner import addresses
from rehearsal.clouds.hetzner.cloud import LIST_QUERY, Cloud, Labels, actions, get, is_busy, listed
from rehearsal.clouds.hetzner.dialect import invalid, refuse
from rehearsal.clouds.hetzner.offers import IMAGES, LOCATIONS, Record, pick, pricing, server_types
from rehearsal.clouds.http import Call, Reply, State

# Stored server fields that the API does not return.
HIDDEN: Final = {"ipv4", "ipv6", "firewalls", "power", "user_data", "rebuild_fails"}
IdOrName = int | str
HostName = Annotated[str, Field(pattern=r"^[a-zA-Z0-9]([a-zA-Z0-9.-]{0,251}[a-zA-Z0-9])?$")]
UserData = Annotated[str, Field(max_length=32 * 1024)]


class PublicNet(TypedDict, total=False):
    enable_ipv4: bool
    enable_ipv6: bool
    ipv4: int | None
    ipv6: int | None


def _shown(call: Call, server: Record) -> Record:
    state = call.state
    group = state["placement_groups"].get(str(server["placement_group"]))
    public: Record = {"floating_ips": []}
    for version, no_name in (("ipv4", ""), ("ipv6", [])):  # of the type that clients want
        address = state["primary_ips"].get(str(server[version]))
        if not address:
            public[version] = None
            continue
        public[version] = {
            "id": address["id"],
            "ip": address["ip"],
            "blocked": False,
            "dns_ptr": no_name,
        }
    public["firewalls"] = [{"id": id_, "status": "applied"} for id_ in server["firewalls"]]
    return {name: server[name] for name in server.keys() - HIDDEN} | {
        "status": "running" if server["power"] == "on" else "off",
        "locked": is_busy(call, "servers", server),
        "public_net": public,
        "rescue_enabled": False,
        **dict.fromkeys(("iso", "backup_window")),
        **dict.fromkeys(("outgoing_traffic", "ingoing_traffic", "included_traffic"), 0),
        "server_type": pick(server_types(state["sold_out"]), server["server_type"], ""),
        "placement_group": _with_servers(call, group) if group else None,
    }


def _with_servers(call: Call, group: Record) -> Record:
    """Return a placement group with the IDs of its servers."""
    servers = call.state["servers"].values()
    return {**group, "servers": [s["id"] for s in servers if s["placement_group"] == group["id"]]}


def _orderable(state: State, wanted: IdOrName, location: str) -> Record:
    """Return the server type, or raise Refusal if it is unavailable in the location."""
    server_type = pick(server_types(state["sold_out"]), wanted, "server_type")
    name = pick(LOCATIONS, location, "location")["name"]
    if name not in {place["name"] for place in server_type["locations"]}:
        raise refuse("invalid_input", "unsupported location for server type")
    if not pick(server_type["locations"], name, "location")["available"]:
        raise refuse("resource_unavailable", "error during placement")
    return server_type


def _give_addresses(cloud: Cloud, call: Call, server: Record, wanted: PublicNet) -> None:
    """Assign a new server the primary IPs that its create request specifies.

    If the request enables IPv4 or IPv6 without specifying an IP, create one that will be deleted
    together with the server.
    """
    versions: tuple[addresses.Version, ...] = ("ipv4", "ipv6")
    for version in versions:
        given = wanted.get(version)
        if not wanted.get(f"enable_{version}", True):
            if given:
                raise invalid(f"public_net.{version}", f"enable_{version} is false")
            continue
        if given:
            address = get(call.state, "primary_ips", given)
        else:
            name, place = f"primary_ip-{call.state['next_id']}", server["location"]["name"]
            about = {"name": name, "labels": None, "auto_delete": True}
            address = addresses.create(cloud, call, version, place, **about)
        addresses.assign(call, address, server, version)


def _delete_own_addresses(call: Call, server: Record) -> None:
    for id_ in (str(server["ipv4"]), str(server["ipv6"])):
        if call.state["primary_ips"].get(id_, {}).get("auto_delete"):
            del call.state["primary_ips"][id_]


def declare(cloud: Cloud) -> None:
    app = cloud.app
    _declare_related_resources(cloud)
    refusals: dict[str, str] = {}  # "early" or "late", by the name of the server

    def leave(call: Call, server: Record) -> Record:
        _delete_own_addresses(call, server)
        call.after(lambda: cloud.datacenter.destroy(server["id"]))
        return {"action": cloud.act(call, "delete_server", {"server": server})}

    cloud.collection("servers", leave, _shown)

    @app.route("POST", "/servers")
    def create_server(
        call: Call,
        *,
        name: HostName,
        server_type: IdOrName,
        image: IdOrName,
        location: str,
        ssh_keys: Sequence[IdOrName] = (),
        user_data: UserData | None = None,
        start_after_create: bool = True,
        labels: Labels = None,
        firewalls: Sequence[dict[Literal["firewall"], int]] = (),
        placement_group: int | None = None,
        public_net: PublicNet | None = None,
    ) -> Reply:
        state, ordered = call.state, _orderable(call.state, server_type, location)
        for key in ssh_keys:
            pick(state["ssh_keys"].values(), key, "ssh_keys")
        if placement_group:
            get(state, "placement_groups", placement_group)
        server = cloud.add(
            call,
            "servers",
            name,
            labels,
            server_type=ordered["name"],
            image=pick(IMAGES, image, "image"),
            location=pick(LOCATIONS, location, "location"),
            power="off",
            user_data=user_data or "",
            ipv4=None,
            ipv6=None,
            private_net=[],
            firewalls=[
                get(state, "firewalls", firewall["firewall"])["id"] for firewall in firewalls
            ],
            placement_group=placement_group,
            primary_disk_size=ordered["disk"],
            protection={"delete": False, "rebuild": False},
        )
        _give_addresses(cloud, call, server, public_net or {})
        refusal = refusals.pop(server["name"], "")
        if refusal == "early":
            raise refuse("resource_unavailable", "error during placement")
        action = cloud.act(call, "create_server", {"server": server}, fails=bool(refusal))
        following = []
        if start_after_create:
            following.append(
                cloud.act(call, "start_server", {"server": server}, fails=bool(refusal))
            )
        if refusal:
            _delete_own_addresses(call, server)
            del call.state["servers"][str(server["id"])]
        elif start_after_create:
            power_on(call, server)
        created = {"server": _shown(call, server), "action": action, "next_actions": following}
        return Reply({**created, "root_password": None}, 201)

    # As at Hetzner, requesting the current power state succeeds and has no effect.

    def power_on(call: Call, server: Record) -> None:
        if server["power"] == "off":
            server["power"] = "on"
            cloud.after(call, server, cloud.datacenter.start)

    def power_off(call: Call, server: Record) -> None:
        if server["power"] == "on":
            server["power"] = "off"
            call.after(lambda: cloud.datacenter.stop(server["id"]))

    def power(path: str, command: str, turn: Callable[[Call, Record], None]) -> None:
        @app.route("POST", f"/servers/<int:id>/actions/{path}")
        def change_power(call: Call) -> Reply:
            server = cloud.unlocked(call, "servers")
            turn(call, server)
            return cloud.acted(call, command, server=server)

    power("poweron", "start_server", power_on)
    power("poweroff", "stop_server", power_off)

    def again(call: Call, server: Record) -> None:
        server["power"] = "on"
        cloud.after(call, server, cloud.datacenter.reboot)

    power("reboot", "reboot_server", again)
    power("reset", "reset_server", again)

    @app.route("POST", "/servers/<int:id>/actions/rebuild")
    def rebuild(call: Call, image: IdOrName, user_data: UserData | None = None) -> Reply:
        server = cloud.unlocked(call, "servers")
        if server["protection"]["rebuild"]:
            raise refuse("protected", "server rebuild is protected")
        fails = server.pop("rebuild_fails", False)
        if not fails:
            server["image"] = pick(IMAGES, image, "image")
            if user_data is not None:
                server["user_data"] = user_data
            # Hetzner's API docs do not promise that a rebuild powers on a stopped server.
            is_on = server["power"] == "on"
            cloud.after(call, server, cloud.datacenter.rebuild if is_on else cloud.datacenter.erase)
        action = cloud.act(call, "rebuild_server", {"server": server}, fails)
        return Reply({"action": action, "root_password": None}, 201)

    # Control endpoints

    @app.operator("DELETE", "/servers/<wanted>")
    def lose_server(call: Call) -> Reply:
        server = pick(call.state["servers"].values(), call.matched["wanted"], "server")
        leave(call, server)
        del call.state["servers"][str(server["id"])]
        return Reply({"lost": server["name"], "id": server["id"]})

    @app.operator("PUT", "/servers/<int:id>/rebuild-fails")
    def let_rebuild_fail(call: Call) -> Reply:
        server = get(call.state, "servers", call.matched["id"])
        server["rebuild_fails"] = True
        return Reply({"fails_next": server["name"]})

    @app.operator("PUT", "/refuse-order/<name>/<any(early, late):when>")
    def refuse_order(call: Call) -> Reply:
        refusals[call.matched["name"]] = call.matched["when"]
        return Reply({})

    @app.operator("PUT", "/sold-out/<server_type>/<location>")
    def sell_out(call: Call) -> Reply:
        types = _selected(server_types(()), call.matched["server_type"], "server_type")
        places = _selected(LOCATIONS, call.matched["location"], "location")
        call.state["sold_out"] += map("@".join, product(types, places))
        return Reply({"sold_out": call.state["sold_out"]})

    @app.operator("DELETE", "/sold-out")
    def restock(call: Call) -> Reply:
        call.state["sold_out"] = []
        return Reply({"sold_out": []})


def _selected(offers: Sequence[Record], name: str, field: str) -> list[str]:
    if name == "all":
        return [offer["name"] for offer in offers]
    return [pick(offers, name, field)["name"]]


def _declare_related_resources(cloud: Cloud) -> None:
    app = cloud.app
    cloud.collection("ssh_keys")  # a key is only copied into a server, so it can always be deleted

    @app.route("POST", "/ssh_keys")
    def create_key(call: Call, name: str, public_key: str, labels: Labels = None) -> Reply:
        try:
            key = load_ssh_public_key(public_key.encode())
        except (ValueError, UnsupportedAlgorithm):
            raise invalid("public_key", "must be an OpenSSH public key") from None
        mark = ssh_key_fingerprint(key, MD5()).hex(":")
        if any(other["fingerprint"] == mark for other in call.state["ssh_keys"].values()):
            raise refuse("uniqueness_error", "SSH key with the same fingerprint already exists")
        about = {"fingerprint": mark, "public_key": public_key}
        return Reply({"ssh_key": cloud.add(call, "ssh_keys", name, labels, **about)}, 201)

    def leave(call: Call, group: Record) -> None:
        if _with_servers(call, group)["servers"]:
            raise refuse("resource_in_use", "placement group still has servers")

    cloud.collection("placement_groups", leave, _with_servers)

    @app.route("POST", "/placement_groups")
    def create_group(
        call: Call, name: str, type: Literal["spread"], labels: Labels = None
    ) -> Reply:
        group = cloud.add(call, "placement_groups", name, labels, type=type)
        return Reply({"placement_group": _with_servers(call, group), "action": None}, 201)

    app.route("GET", "/pricing")(lambda _call: Reply({"pricing": pricing()}))
    cloud.readable("actions", actions)
    cloud.readable("server_types", lambda call: server_types(call.state["sold_out"]))
    cloud.readable("locations", lambda _call: LOCATIONS)
    cloud.readable("images", lambda _call: IMAGES)

    @app.route("GET", "/servers/<int:id>/actions", query=LIST_QUERY)
    def list_server_actions(call: Call) -> Reply:
        server = {"type": "server", "id": get(call.state, "servers", call.matched["id"])["id"]}
        return listed(
            "actions", [action for action in actions(call) if server in action["resources"]], call
        )
