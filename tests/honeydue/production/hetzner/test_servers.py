"""Test the servers and the Hetzner resources that they depend on."""

from __future__ import annotations

from unittest import mock

import pytest
from hcloud.servers import Server

from honeydue.config.networks import PINNED
from honeydue.production.hetzner.check_plan import Project
from honeydue.production.hetzner.firewall import build_rules
from tests.support import sample
from tests.support.program import rerun, run, shows
from tests.support.recording import Recording

pytestmark = pytest.mark.usefixtures("vendors")


@pytest.fixture
def production() -> Recording:
    return run()


def test_firewall_admits_cloudflare_to_http_and_the_operator_to_the_rest(
    production: Recording,
) -> None:
    declared = production.one("hcloud:index/firewall:Firewall").inputs["rules"]
    assert {rule["direction"] for rule in declared} == {"in"}
    sources = {(rule["protocol"], rule.get("port")): set(rule["sourceIps"]) for rule in declared}
    assert sources == {
        ("icmp", None): {"0.0.0.0/0", "::/0"},
        ("tcp", "80"): set(PINNED),
        ("tcp", "443"): set(PINNED),
        ("tcp", "6443"): {"203.0.113.7/32"},
        ("tcp", "22"): {"2001:db8:0:1::/64"},
    }
    closed = sample.settings(sample.config("operator.sshCidrs", sample.GONE)).operator
    assert "22" not in {rule.port for rule in build_rules(operator=closed, cloudflare=PINNED)}


def test_server_ignores_changes_of_image_type_location_and_user_data(production: Recording) -> None:
    """Changing one of these inputs would replace the server or power it off."""
    (key,) = production.all("SshKey")
    assert key.delete_before_replace, "its name is unique"
    for server in production.all("Server"):
        assert server.inputs["deleteProtection"], "until it has left"
        assert server.inputs["rebuildProtection"]
        assert set(server.ignore_changes) == {
            "image",
            "location",
            "serverType",
            "sshKeys",
            "userData",
        }
        # Replacing an input's dependency replaces the server, even if the input is ignored.
        others = {ip.urn for ip in production.all("PrimaryIp") if server.name not in ip.name}
        for name, needs in server.property_dependencies.items():
            assert not needs & {key.urn, *others}, name


def test_only_a_protected_server_has_the_hook_that_destroy_refuses() -> None:
    def with_hooks(*changes: sample.Change) -> set[str]:
        requests = run(*changes).requests
        return {
            request["name"] for request in requests if request.get("hooks", {}).get("beforeDelete")
        }

    assert with_hooks() == {"honeydue-1", "honeydue-2", "honeydue-3"}
    assert with_hooks(sample.config("protect", "false")) == set()


def test_addresses_and_network_outlive_the_servers(production: Recording) -> None:
    for address in production.all("PrimaryIp"):
        assert address.inputs["deleteProtection"]
        assert not address.inputs.get("autoDelete")
        assert address.ignore_changes == ("location",), "it cannot move"
    network = production.one("hcloud:index/network:Network")
    assert network.protect
    assert production.one("NetworkSubnet").protect
    (request,) = (sent for sent in production.requests if sent.get("type") == network.type)
    assert request["replaceOnChanges"] == ["name"], "so that renaming the cluster is refused"
    assert network.inputs["deleteProtection"]


def test_a_server_starts_behind_its_firewall_and_hetzner_mails_no_password(
    production: Recording,
) -> None:
    firewall = production.one("hcloud:index/firewall:Firewall")
    group, (key,) = production.one("PlacementGroup"), production.all("SshKey")
    assert group.inputs["type"] == "spread"
    for server in production.all("Server"):
        assert server.property_dependencies["firewallIds"] == {firewall.urn}
        assert server.property_dependencies["placementGroupId"] == {group.urn}
        assert server.inputs["sshKeys"] == [key.inputs["name"]]
        assert {key.urn, production.one("NetworkSubnet").urn} <= server.depends_on
        assert server.inputs["networks"][0]["aliasIps"] == [], "or each `up` changes it"


def test_only_the_first_node_of_a_new_cluster_bootstraps_it() -> None:
    def bootstrap_nodes(recording: Recording) -> list[str]:
        servers = recording.all("Server")
        return [server.name for server in servers if "FOUNDER=true\n" in server.inputs["userData"]]

    assert bootstrap_nodes(run()) == ["honeydue-1"]


def test_new_manager_may_join_through_a_leaving_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    old = Server(
        1,
        labels={"role": "manager"},
        private_net=[mock.Mock(ip="10.10.1.11")],
        protection={"delete": True, "rebuild": True},
    )
    project = Project(frozenset(["honeydue-1"]), {"honeydue-1": old})
    monkeypatch.setattr(Project, "read", lambda *_: project)
    renumbered = sample.config("cluster.nodes", [{"name": "honeydue-4"}])
    (server,) = rerun(monkeypatch, renumbered).all("Server")
    assert "PEERS=10.10.1.11\n" in server.inputs["userData"]
    assert "FOUNDER=false\n" in server.inputs["userData"]


def test_an_agent_gets_no_key_of_the_cluster() -> None:
    names = [{"name": f"honeydue-{number}"} for number in (1, 2, 3)]
    recording = run(
        sample.config("cluster.nodes", [*names, {"name": "honeydue-4", "role": "agent"}]),
    )
    texts = {server.name: server.inputs["userData"] for server in recording.all("Server")}
    for secret in ("canary-private-key", "canary-password-cluster-token-password"):
        assert [name for name, text in texts.items() if not shows(text, secret)] == ["honeydue-4"]


def test_traffic_waits_for_all_servers_and_servers_are_independent(production: Recording) -> None:
    servers = {server.urn for server in production.all("Server")}
    assert servers <= production.named("kubernetes").depends_on
    for server in production.all("Server"):
        assert not servers & production.closure(server)
        for record in production.all("DnsRecord"):
            if f"-{server.name}-" in record.name:
                assert server.urn in record.depends_on, "Pulumi deletes a node's records first"


def test_nothing_becomes_unknown_because_a_server_is_new(production: Recording) -> None:
    """An unknown kubeconfig, for example, would show every object as possibly changed."""
    servers = {server.urn for server in production.all("Server")}
    for resource in production:
        assert not servers & frozenset().union(*resource.property_dependencies.values()), (
            resource.name
        )
