"""Hetzner's stand-in in the words of the official plugin, which is hcloud-go's.

Each body is as hcloud-go 2.49 wrote it when it was run against this stand-in. Go decodes strictly
by type, so the shapes of the answers are asserted.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

from tests.clouds.hetzner_cloud import KEY, Running, running

LABELS = {"cluster": "honeydue", "managed-by": "pulumi", "stack": "prod"}


def post(hetzner: Running, path: str, body: dict[str, Any] | None = None) -> dict[str, Any]:
    """Also waits as hcloud-go's ActionClient.WaitFor: one list of all that still run."""
    status, answer = hetzner.ask("POST", path, body)
    assert status == 201, answer
    started = answer.get("actions") or [answer.get("action"), *answer.get("next_actions", [])]
    waiting = {action["id"] for action in started if action and action["status"] == "running"}
    while waiting:
        ids = "&".join(f"id={id_}" for id_ in sorted(waiting))
        _, found = hetzner.ask("GET", f"/actions?{ids}&sort=status&sort=id&page=1&per_page=50")
        assert {action["id"] for action in found["actions"]} == waiting
        waiting = {action["id"] for action in found["actions"] if action["status"] == "running"}
    return answer


def test_the_official_plugin_is_understood(tmp_path: Path) -> None:
    with running(tmp_path, action_seconds=0.05) as hetzner:
        body: dict[str, Any] = {"name": "n", "ip_range": "10.10.0.0/16", "labels": LABELS}
        body["expose_routes_to_vswitch"] = False
        network = post(hetzner, "/networks", body)["network"]["id"]
        subnet = {"type": "cloud", "ip_range": "10.10.1.0/24", "network_zone": "eu-central"}
        post(hetzner, f"/networks/{network}/actions/add_subnet", subnet)
        body = {"name": "g", "labels": {}, "type": "spread"}
        group = post(hetzner, "/placement_groups", body)["placement_group"]["id"]
        post(hetzner, "/ssh_keys", {"name": "operator", "public_key": KEY, "labels": {}})
        firewall = post(hetzner, "/firewalls", {"name": "f", "labels": {}})["firewall"]["id"]
        body = {"name": "ip", "type": "ipv4", "auto_delete": False, "location": "nbg1"}
        made = post(hetzner, "/primary_ips", body)
        assert made["action"] is None
        address = made["primary_ip"]["id"]
        found = {
            kind: hetzner.ask("GET", f"/{kind}?{query}")[1][kind][0]["id"]
            for kind, query in (
                ("server_types", "name=cx33"),
                ("images", "architecture=x86&include_deprecated=true&name=ubuntu-24.04"),
                ("ssh_keys", "name=operator"),
            )
        }
        body = {"name": "a", "server_type": found["server_types"], "image": found["images"]}
        body |= {"ssh_keys": [found["ssh_keys"]], "location": "nbg1", "user_data": "#cloud-config"}
        body |= {"labels": LABELS, "firewalls": [{"firewall": firewall}], "placement_group": group}
        body |= {"public_net": {"enable_ipv4": True, "enable_ipv6": False, "ipv4": address}}
        server = post(hetzner, "/servers", body)["server"]["id"]
        for path, change in (
            (f"/servers/{server}", {"labels": LABELS}),
            (f"/primary_ips/{address}", {"labels": LABELS, "auto_delete": False}),
            (f"/primary_ips/{address}", {}),  # always sent, to read the answer
        ):
            assert hetzner.ask("PUT", path, change)[0] == 200
        here = f"/servers/{server}/actions"
        ping = {"direction": "in", "source_ips": ["0.0.0.0/0", "::/0"], "protocol": "icmp"}
        rules = {"rules": [{**ping, "description": "ping"}]}
        for path, act in (
            (f"{here}/attach_to_network", {"network": network, "ip": "10.10.1.11"}),
            (f"/firewalls/{firewall}/actions/set_rules", rules),
            (f"/firewalls/{firewall}/actions/set_rules", {"rules": None}),
            (f"{here}/poweroff", None),
            (f"{here}/change_protection", {"rebuild": True, "delete": True}),
        ):
            post(hetzner, path, act)
        read = hetzner.ask("GET", f"/servers/{server}")[1]["server"]
        expect_go_shape(read)
        assert hetzner.refusal("DELETE", f"/servers/{server}") == (423, "protected")
        assert hetzner.refusal("DELETE", f"/primary_ips/{address}") == (422, "must_be_unassigned")
        _, owned = hetzner.ask("GET", f"/primary_ips/{address}")
        assert owned["primary_ip"]["assignee_type"] == "server"  # "unassigned" before
        assert hetzner.cloud.app.unknown == []


def expect_go_shape(server: dict[str, Any]) -> None:
    """Types that hcloud-go's schema.Server needs to decode; null only where it has a pointer."""
    assert all(isinstance(server[name], int) for name in ("id", "primary_disk_size"))
    assert all(isinstance(server[name], str) for name in ("name", "status", "created"))
    assert isinstance(server["public_net"]["ipv4"]["dns_ptr"], str)
    assert server["public_net"]["ipv6"] is None
    assert {*server["private_net"][0]} == {"network", "ip", "alias_ips", "mac_address"}
    assert isinstance(server["server_type"]["memory"], float)
    assert isinstance(server["server_type"]["deprecated"], bool)
    assert {*server["server_type"]["locations"][0]} >= {"name", "available", "deprecation"}
    assert isinstance(server["placement_group"]["servers"], list)
    assert "datacenter" not in server  # gone from the API since July 2026
