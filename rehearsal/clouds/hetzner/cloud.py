"""Shared parts of the fake Hetzner API: storage, actions and generic endpoints.

Objects are stored in their API format, and relationships are stored on the server:

{"next_id": 100001, "next_action": 1, "next_ipv4": 1, "next_ipv6": 1, "sold_out": ["cx33@fsn1"],
 "servers": {"100001": {...}}, "networks": {}, "firewalls": {}, "primary_ips": {}, "ssh_keys": {},
 "placement_groups": {}, "actions": {}}
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

from hcloud.helpers.labels import LabelValidator
from typing_extensions import TypedDict, Unpack

from rehearsal.clouds.hetzner.dialect import invalid, refuse
from rehearsal.clouds.hetzner.offers import Record, pick, server_types
from rehearsal.clouds.http import UNKNOWN_FIELD, Call, Reply, RestApi, State
from rehearsal.clouds.machines import Datacenter, Machine

KINDS: Final = {
    "servers": "server",
    "networks": "network",
    "firewalls": "firewall",
    "primary_ips": "primary_ip",
    "ssh_keys": "ssh_key",
    "placement_groups": "placement_group",
}
REMEMBERED_ACTIONS: Final = 300
LIST_QUERY: Final = {
    *("id", "name", "status", "type", "architecture"),  # filters
    *("include_deprecated", "sort", "page", "per_page"),
}
Labels = dict[str, str] | None


class Changes(TypedDict, total=False):
    name: str
    labels: dict[str, str]
    auto_delete: bool  # of a primary IP


class Protection(TypedDict, total=False):
    delete: bool
    rebuild: bool  # of a server


def empty() -> State:
    counters = dict.fromkeys(("next_action", "next_ipv4", "next_ipv6"), 1)
    kinds: State = {kind: {} for kind in (*KINDS, "actions")}
    return {"next_id": 100_001, **counters, "sold_out": [], **kinds}


def take_number(state: State, counter: str) -> int:
    number: int = state[counter]
    state[counter] = number + 1
    return number


def timestamp(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).isoformat(timespec="seconds")


def get(state: State, kind: str, id_: int) -> Record:
    """Return a Hetzner resource by kind (such as `servers`) and ID, or raise `not_found`."""
    record: Record | None = state[kind].get(str(id_))
    if record is None:
        raise refuse("not_found", f"{KINDS[kind]} with ID '{id_}' not found")
    return record


def listed(kind: str, records: Iterable[Record], call: Call) -> Reply:
    """Respond with one page of the `records` that match the request's query parameters."""
    filters = {name: call.args.getlist(name) for name in call.args}
    fitting = [
        record
        for record in records
        if all(str(record[name]) in filters[name] for name in filters.keys() & record.keys())
    ]
    fitting.sort(key=lambda record: record["id"], reverse="id:desc" in filters.get("sort", ()))
    page, size = call.args.get("page", 1, int), min(call.args.get("per_page", 25, int), 50)
    last = max(1, -(-len(fitting) // size))
    pages: Record = {
        "page": page,
        "per_page": size,
        "last_page": last,
        "total_entries": len(fitting),
    }
    pages |= {"previous_page": page - 1 or None, "next_page": page + 1 if page < last else None}
    return Reply({kind: fitting[(page - 1) * size : page * size], "meta": {"pagination": pages}})


def actions(call: Call) -> list[Record]:
    """Return all stored actions (Hetzner's asynchronous operations) with their current status.

    The fake applies each change immediately, but reports its action as running for a short time.
    """
    return [_action(stored, call.now) for stored in call.state["actions"].values()]


def _action(stored: Record, now: float) -> Record:
    done = now >= stored["ends"]
    error = None
    if not done:
        status = "running"
    elif stored["fails"]:
        status = "error"
        error = {"code": "action_failed", "message": "Action failed"}
    else:
        status = "success"
    return {
        "id": stored["id"],
        "command": stored["command"],
        "status": status,
        "progress": 100 if done else 0,
        "started": stored["started"],
        "finished": timestamp(stored["ends"]) if done else None,
        "resources": stored["resources"],
        "error": error,
    }


def is_busy(call: Call, kind: str, record: Record) -> bool:
    me = {"type": KINDS[kind], "id": record["id"]}
    return any(
        me in action["resources"] and action["status"] == "running" for action in actions(call)
    )


@dataclass
class Cloud:
    app: RestApi
    datacenter: Datacenter
    block: int
    action_seconds: float

    def act(
        self, call: Call, command: str, resources: Mapping[str, Record], fails: bool = False
    ) -> Record:
        """Record a new action (Hetzner's asynchronous operation) and return its JSON.

        `resources` holds the affected resources by type, such as `{"server": server}`.
        """
        id_ = take_number(call.state, "next_action")
        action = {
            "id": id_,
            "command": command,
            "started": timestamp(call.now),
            "ends": call.now + self.action_seconds,
            "fails": fails,
            "resources": [
                {"type": kind, "id": resource["id"]} for kind, resource in resources.items()
            ],
        }
        call.state["actions"][str(id_)] = action
        call.state["actions"].pop(str(id_ - REMEMBERED_ACTIONS), None)
        return _action(action, call.now)

    def acted(self, call: Call, command: str, **resources: Record) -> Reply:
        """Record a Hetzner action and return the response to `POST …/actions/<command>`."""
        return Reply({"action": self.act(call, command, resources)}, 201)

    def add(self, call: Call, kind: str, name: str, labels: Labels, **more: Any) -> Record:
        """Store a new Hetzner resource with a fresh ID, after validating its name and labels."""
        id_ = take_number(call.state, "next_id")
        record = {"id": id_, "created": timestamp(call.now), **more}
        _describe(call.state, kind, record, name=name, labels=labels)
        call.state[kind][str(id_)] = record
        return record

    def unlocked(self, call: Call, kind: str) -> Record:
        """Return the Hetzner resource whose ID is in the request path.

        Raises the API error `locked` if an operation on that resource is still running.
        """
        record = get(call.state, kind, call.matched["id"])
        if is_busy(call, kind, record):
            raise refuse("locked", f"{KINDS[kind]} is locked (another action is running)")
        return record

    def readable(self, kind: str, records: Callable[[Call], list[Record]]) -> None:
        """Register the list and get-by-ID endpoints for a kind of resource, such as `images`."""
        singular = kind.removesuffix("s")

        @self.app.route("GET", f"/{kind}", query=LIST_QUERY)
        def list_them(call: Call) -> Reply:
            return listed(kind, records(call), call)

        @self.app.route("GET", f"/{kind}/<int:id>")
        def get_one(call: Call) -> Reply:
            for record in records(call):
                if record["id"] == call.matched["id"]:
                    return Reply({singular: record})
            raise refuse("not_found", f"{singular} with ID '{call.matched['id']}' not found")

    def collection(
        self,
        kind: str,
        on_delete: Callable[[Call, Record], Any] = lambda _call, _record: None,
        shown: Callable[[Call, Record], Record] = lambda _call, record: record,
    ) -> None:
        """Register the read, update, delete and protection endpoints for a kind of resource.

        `on_delete` runs before a resource is deleted. It returns the response body, or raises
        Refusal to reject the deletion. `shown` converts a stored resource to its API format.
        """
        singular = KINDS[kind]

        self.readable(
            kind, lambda call: [shown(call, record) for record in call.state[kind].values()]
        )

        @self.app.route("PUT", f"/{kind}/<int:id>")
        def update(call: Call, **changes: Unpack[Changes]) -> Reply:
            record = get(call.state, kind, call.matched["id"])
            _refuse_unknown(changes, record)
            _describe(call.state, kind, record, **changes)
            return Reply({singular: shown(call, record)})

        @self.app.route("DELETE", f"/{kind}/<int:id>")
        def delete(call: Call) -> Reply:
            record = self.unlocked(call, kind)
            if record.get("protection", {}).get("delete"):
                raise refuse("protected", f"{singular} deletion is protected")
            response = on_delete(call, record)
            del call.state[kind][str(record["id"])]
            return Reply(response)

        @self.app.route("POST", f"/{kind}/<int:id>/actions/change_protection")
        def change_protection(call: Call, **wanted: Unpack[Protection]) -> Reply:
            record = self.unlocked(call, kind)
            _refuse_unknown(wanted, record["protection"])
            if kind == "primary_ips" and not wanted:
                raise invalid("delete", "is required")
            record["protection"] |= wanted
            if len(set(record["protection"].values())) > 1:
                raise invalid("rebuild", "delete and rebuild protection must have the same value")
            return self.acted(call, "change_protection", **{singular: record})

    def machine(self, state: State, server: Record) -> Machine:
        """Convert a stored server to the Machine description needed to simulate it locally."""
        server_type = pick(server_types(()), server["server_type"], "server_type")
        address = state["primary_ips"].get(str(server["ipv4"]))
        private = server["private_net"][0] if server["private_net"] else None
        return Machine(
            id=server["id"],
            name=server["name"],
            user_data=server["user_data"],
            public_ipv4=address["ip"] if address else None,
            private_ipv4=private["ip"] if private else None,
            network_id=private["network"] if private else None,
            cores=server_type["cores"],
            memory_gb=server_type["memory"],
            disk_gb=server["primary_disk_size"],
        )

    def after(self, call: Call, server: Record, notify: Callable[[Machine], None]) -> None:
        """Call `notify` with the server's description once the request's changes are saved.

        `notify` is a Datacenter method, such as `start`, that acts on the simulated server.
        """
        machine = self.machine(call.state, server)
        call.after(lambda: notify(machine))

    def notify_update(self, call: Call, server: Record) -> None:
        if server["power"] == "on":
            self.after(call, server, self.datacenter.update)


def _refuse_unknown(changes: Mapping[str, Any], known: Record) -> None:
    if unknown := changes.keys() - known.keys():
        raise invalid(unknown.pop(), UNKNOWN_FIELD)


def _describe(state: State, kind: str, record: Record, **changes: Any) -> None:
    """Validate and set a Hetzner resource's name, labels or other simple fields."""
    if "name" in changes:
        if not changes["name"]:
            raise invalid("name", "must not be empty")
        names = {other["name"] for other in state[kind].values() if other is not record}
        if changes["name"] in names:
            label = KINDS[kind].replace("_", " ")
            raise refuse("uniqueness_error", f"{label} name is already used")
    if "labels" in changes:
        changes["labels"] = changes["labels"] or {}
        fits, why = LabelValidator.validate_verbose(changes["labels"])
        if not fits:
            raise invalid("labels", why)
    record.update(changes)
