"""Firewalls, their rules, and the servers that they apply to."""

from collections.abc import Sequence
from ipaddress import ip_network
from typing import Annotated, Any, Final, Literal, Required

from pydantic import AfterValidator, Field
from typing_extensions import TypedDict

from rehearsal.clouds.hetzner.cloud import Cloud, Labels, get
from rehearsal.clouds.hetzner.dialect import invalid, refuse
from rehearsal.clouds.hetzner.offers import Record
from rehearsal.clouds.http import Call, Reply

MOST_CIDRS: Final = 100  # of one rule


def _port(text: str) -> str:
    first, _, last = text.partition("-")
    if text != "any" and not 1 <= int(first) <= int(last or first) <= 65535:
        raise ValueError("must be a port, a range like 80-85, or any")
    return text


def _cidr(text: str) -> str:
    if "/" not in text:
        raise ValueError("must be a CIDR")
    ip_network(text)  # raises ValueError, also for host bits
    return text


Cidrs = list[Annotated[str, AfterValidator(_cidr)]]


class Rule(TypedDict, total=False):
    direction: Required[Literal["in", "out"]]
    protocol: Required[Literal["tcp", "udp", "icmp", "esp", "gre"]]
    port: Annotated[str, AfterValidator(_port)] | None
    source_ips: Cidrs
    destination_ips: Cidrs
    description: Annotated[str, Field(max_length=255)] | None


def _checked(rules: Sequence[Rule]) -> list[Any]:
    """Return the rules in the API's response format, or raise invalid_input."""
    for index, rule in enumerate(rules):
        at, is_incoming = f"rules[{index}]", rule["direction"] == "in"
        if (rule.get("port") is not None) != (rule["protocol"] in {"tcp", "udp"}):
            raise invalid(f"{at}.port", "is required for tcp and udp, and must be absent otherwise")
        sources, destinations = rule.get("source_ips", []), rule.get("destination_ips", [])
        if destinations if is_incoming else sources:
            raise invalid(f"{at}.direction", "does not fit the addresses")
        if not 1 <= len(sources or destinations) <= MOST_CIDRS:
            raise invalid(f"{at}.source_ips", f"must have from 1 to {MOST_CIDRS} CIDRs")
    unset: Record = {"port": None, "source_ips": [], "destination_ips": [], "description": None}
    return [unset | rule for rule in rules]


def declare(cloud: Cloud) -> None:
    app = cloud.app

    def shown(call: Call, firewall: Record) -> Record:
        servers = [s for s in call.state["servers"].values() if firewall["id"] in s["firewalls"]]
        applied = [{"type": "server", "server": {"id": server["id"]}} for server in servers]
        return {**firewall, "applied_to": applied}

    def leave(call: Call, firewall: Record) -> None:
        if shown(call, firewall)["applied_to"]:
            raise refuse("resource_in_use", f"firewall with ID {firewall['id']} is still in use")

    cloud.collection("firewalls", leave, shown)

    @app.route("POST", "/firewalls")
    def create_firewall(
        call: Call, name: str, labels: Labels = None, rules: Sequence[Rule] = ()
    ) -> Reply:
        firewall = cloud.add(call, "firewalls", name, labels, rules=_checked(rules))
        started = cloud.act(call, "set_firewall_rules", {"firewall": firewall})
        return Reply({"firewall": shown(call, firewall), "actions": [started]}, 201)

    @app.route("POST", "/firewalls/<int:id>/actions/set_rules")
    def set_rules(call: Call, rules: list[Rule] | None) -> Reply:
        firewall = get(call.state, "firewalls", call.matched["id"])
        firewall["rules"] = _checked(rules or [])  # hcloud-go sends null for none
        started = cloud.act(call, "set_firewall_rules", {"firewall": firewall})
        return Reply({"actions": [started]}, 201)
