"""The DNS records of a zone: /zones/<id>/dns_records. Supports A, AAAA and CNAME."""

import uuid
from collections.abc import Mapping
from contextlib import suppress
from ipaddress import ip_address
from typing import Any, Final, Required, Unpack

from typing_extensions import TypedDict

from rehearsal.clouds.cloudflare.dialect import PAGES, invalid_inputs, page, success, timestamp
from rehearsal.clouds.cloudflare.zones import Record, register_get_and_delete, zone_of
from rehearsal.clouds.http import Call, Refusal, Reply, RestApi

PATH: Final = "/zones/<zone_id>/dns_records"
AUTOMATIC: Final = 1  # the ttl that means "automatic", and the only one of a proxied record
LONGEST_COMMENT: Final = 100  # characters, on the Free plan
ADDRESSES: Final = {"A": (4, "9005"), "AAAA": (6, "9006")}
"""Record type → its IP version and the error code for an invalid address."""
TEXTS: Final = ("CNAME", "MX", "TXT")


class Fields(TypedDict, total=False):
    name: Required[str]
    type: Required[str]
    ttl: Required[int | float]
    content: str
    priority: int | float | None
    proxied: bool | None
    comment: str | None


class Patch(Fields):
    id: str


# Fields that are read-only or belong to other record types. The official provider may send them,
# mostly as null.
_IGNORED: Final = {
    *("tags", "private_routing", "settings", "data"),
    *("id", "zone_id", "zone_name", "proxiable", "meta", "created_on", "modified_on"),
    *("comment_modified_on", "tags_modified_on"),
}
# terraform-provider-cloudflare 5.27 sends this for every record, by default as `false`. Zones here
# have no delegations, so no record is ever shadowed.
_SHADOW: Final = {"include_shadow_metadata"}


def normalise(body: Mapping[str, Any], zone: str) -> Record:
    """Convert a request body to the DNS record that Cloudflare would store.

    Raises Refusal (an API error response) if the body is invalid.
    """
    if missing := {"name", "type", "content"} - body.keys():
        raise invalid_inputs(dict.fromkeys(missing, "is required"))
    type_ = body["type"].upper()
    proxied, ttl = bool(body.get("proxied")), body.get("ttl") or AUTOMATIC
    if len(body.get("comment") or "") > LONGEST_COMMENT:
        message = f"The comment is longer than the quota of {LONGEST_COMMENT} characters."
        raise Refusal(400, "9301", message)
    priority = {"priority": body.get("priority")} if type_ == "MX" else {}
    if None in priority.values():
        raise invalid_inputs({"priority": "is required"})
    return {
        **priority,
        "name": full_name(body["name"], zone),
        "type": type_,
        "content": body["content"] if type_ in TEXTS else _address(type_, body["content"]),
        "proxied": proxied,
        "ttl": AUTOMATIC if proxied else int(ttl),
        "proxiable": True,
        "settings": {},
        "meta": {},
        "comment": body.get("comment") or None,
        "tags": [],
    }


def _address(type_: str, content: str) -> str:
    if type_ not in ADDRESSES:
        raise Refusal(400, "9004", f"DNS record type {type_!r} is invalid.")
    version, code = ADDRESSES[type_]
    with suppress(ValueError):
        if ip_address(content).version == version:
            return str(ip_address(content))
    raise Refusal(400, code, f"Content for {type_} record must be a valid IPv{version} address.")


def _reject_conflict(new: Record, other: Record) -> None:
    """Raise Cloudflare's API error if two DNS records with the same name cannot coexist."""
    if new["type"] == "CNAME":
        raise Refusal(400, "81053", "An A, AAAA, or CNAME record with that host already exists.")
    if other["type"] == "CNAME":
        raise Refusal(400, "81054", "A CNAME record with that host already exists.")
    if new["content"] == other["content"]:
        raise Refusal(400, "81058", "An identical record already exists.")


def full_name(name: str, zone: str) -> str:
    """Append the zone's domain to a DNS record name, unless the name already ends with it.

    As at Cloudflare, even `www.other.org` becomes `www.other.org.<zone>`.
    """
    plain = name.lower()
    return plain if f".{plain}".endswith(f".{zone}") else f"{plain}.{zone}"


def declare(app: RestApi) -> None:
    missing = (404, "81044", "Record does not exist.")
    find = register_get_and_delete(app, "records", PATH, *missing, query=_SHADOW)

    @app.route("GET", PATH, query={"name.exact", "type", *PAGES, *_SHADOW})
    def list_records(call: Call) -> Reply:
        zone_of(call)
        names = {"name.exact", "type"} & call.args.keys()
        wanted = {name.removesuffix(".exact"): call.args[name] for name in names}
        records = call.state["records"].values()
        return page(call, [existing for existing in records if wanted.items() <= existing.items()])

    def keep(call: Call, body: Mapping[str, Any], old: Record | None = None) -> Record:
        zone, now = zone_of(call), timestamp(call.now)
        new = normalise(body, zone["name"])
        if old and new["type"] != old["type"]:
            # Since 2026-06-30 (developers.cloudflare.com/fundamentals/api/reference/deprecations).
            # The message dates from an earlier ban on type changes; the code is our guess.
            message = "Editing types after a record has been created is not allowed."
            raise Refusal(400, "9004", message)
        for other in call.state["records"].values():
            if other is not old and other["name"] == new["name"]:
                _reject_conflict(new, other)
        first = old or {"id": uuid.uuid4().hex, "created_on": now}
        about = {"id": first["id"], "created_on": first["created_on"], "modified_on": now}
        call.state["records"][first["id"]] = new | about
        return new | about

    @app.route("POST", PATH, query=_SHADOW, ignored=_IGNORED)
    def create_record(call: Call, **body: Unpack[Fields]) -> Reply:
        return success(keep(call, body))

    @app.route("PUT", f"{PATH}/<id>", query=_SHADOW, ignored=_IGNORED)
    def overwrite_record(call: Call, **body: Unpack[Fields]) -> Reply:
        return success(keep(call, body, find(call)))

    @app.route("POST", f"{PATH}/batch")
    def edit_records(call: Call, patches: list[Patch]) -> Reply:
        done = []
        for patch in patches:
            old = call.state["records"].get(patch["id"])
            if old is None:
                raise Refusal(*missing)
            done.append(keep(call, old | patch, old))
        return success({"patches": done})
