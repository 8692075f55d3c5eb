"""With honeydue:alerts.dnsToken, the heartbeat takes dead nodes out of DNS, and nothing else."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta
from itertools import combinations, product
from pathlib import Path
from typing import Any, Final

import pytest

from honeydue.advice import format_fix
from honeydue.health.findings import Finding
from honeydue.health.nodes import DRAINED
from honeydue.health.records import CREATED_BY, node_of_record
from honeydue.production.alerts.failover import DnsFailover
from honeydue.production.alerts.monitor import Monitor
from rehearsal.clouds.cloudflare import FakeCloudflare
from rehearsal.clouds.http import Listener
from tests.honeydue.production.alerts.monitored import CONFIG, MINUTE, READY, START, World, item
from tests.support.releases import FIRST, End, after, edited

ZONE: Final = "0123456789abcdef0123456789abcdef"
TOKEN: Final = "s3cret" * 7
HOST: Final = "api.example.org"
NODES: Final = ["node-1", "node-2", "node-3"]


class Production(World):
    """Three Ready nodes that are all in DNS, and a heartbeat that has a token."""

    def __init__(self, cloudflare: FakeCloudflare, url: str) -> None:
        super().__init__()
        self.api = cloudflare.app
        self.nodes = {name: item(name) for name in NODES}
        self.objects["nodes"] = list(self.nodes.values())
        for name in NODES:
            self.recover(name)
            self.set_record(HOST, name)
        config = replace(CONFIG, nodes=NODES, hosts=[HOST])
        self.monitor = Monitor(
            config, self.get, DnsFailover(TOKEN, ZONE, "prod", f"{url}/client/v4")
        )

    def remove_the_token(self) -> None:
        self.monitor = Monitor(replace(CONFIG, nodes=NODES, hosts=[HOST]), self.get)

    def recover(self, name: str) -> None:
        self.nodes[name]["status"] = READY | {"nodeInfo": {"kubeletVersion": "v1.36.6"}}
        address = {"type": "ExternalIP", "address": f"192.0.2.{name[-1]}"}
        self.nodes[name]["status"]["addresses"] = [address]

    def fail(self, name: str, ago: timedelta = MINUTE) -> None:
        since = (self.now - ago).isoformat()
        condition = {"type": "Ready", "status": "Unknown", "lastTransitionTime": since}
        self.nodes[name]["status"]["conditions"] = [condition]

    def drain(self, name: str) -> None:
        self.objects["configmaps"] = [item("node-maintenance", START, data={name: "reboot"})]
        self.nodes[name]["spec"] = {"unschedulable": True}
        self.park(name)

    def park(self, name: str) -> None:
        self.set_record(f"{name}.{HOST}", name)

    def set_record(self, name: str, node: str, stack: str = "prod") -> None:
        """Add or rename the record of a stack's node. Without a node, it is a foreign record."""
        comment = f"{node}{CREATED_BY}{stack}" if node else None
        record = {"id": f"{stack}-{node}", "name": name, "type": "A", "ttl": 1, "comment": comment}
        with self.api.store.transaction() as state:
            content = f"192.0.2.{node[-1:] or 9}"
            state["records"][record["id"]] = record | {"content": content, "created_on": ""}

    @property
    def records(self) -> dict[str, Any]:
        return dict(self.api.store.snapshot()["records"])

    @property
    def in_dns(self) -> set[str]:
        records = self.records.values()
        return {node_of_record(record) for record in records if record["name"] == HOST}

    def round(self) -> dict[str, Finding]:
        problems = self.monitor.problems(self.now)
        assert TOKEN not in str(problems)
        return {f"{problem.about}: {problem.symptom}": problem for problem in problems}


@pytest.fixture
def production(tmp_path: Path) -> Iterator[Production]:
    cloudflare = FakeCloudflare(tmp_path / "cloudflare.json", TOKEN, {ZONE: "example.org"})
    listener = Listener(cloudflare.wsgi_app).start()
    yield Production(cloudflare, listener.url)
    listener.stop()


def test_a_dead_node_leaves_dns_and_still_raises_the_alert(production: Production) -> None:
    assert production.round() == {}
    production.fail("node-2")
    (problem,) = production.round().values()
    assert production.in_dns == {"node-1", "node-3"}
    assert (problem.about, problem.critical, format_fix(problem.fix)) == (
        "node-2",
        True,
        "ops rebuild",
    )
    assert "has been removed from DNS" in problem.cause


def test_a_deleted_node_leaves_dns(production: Production) -> None:
    production.objects["nodes"].remove(production.nodes["node-2"])
    production.round()
    assert production.in_dns == {"node-1", "node-3"}


def test_a_restart_of_k3s_changes_nothing(production: Production) -> None:
    production.fail("node-2", ago=timedelta(seconds=20))
    production.round()
    assert production.in_dns == set(NODES)


def test_a_recovered_node_stays_out_with_a_warning(production: Production) -> None:
    production.fail("node-2")
    production.round()
    production.recover("node-2")
    (problem,) = production.round().values()
    assert production.in_dns == {"node-1", "node-3"}
    assert (problem.about, problem.critical, format_fix(problem.fix)) == (
        "node-2",
        False,
        "ops repair",
    )


def test_dns_is_never_emptied_and_a_second_round_changes_nothing(production: Production) -> None:
    subsets = [set(names) for size in (1, 2, 3) for names in combinations(NODES, size)]
    for dead, before in product([set(), *subsets], subsets):
        for name in NODES:
            production.recover(name)
            production.set_record(HOST if name in before else f"{name}.{HOST}", name)
        for name in dead:
            production.fail(name)
        expected = before - dead or set(NODES) - dead or before
        for _ in range(2):
            production.round()
            assert production.in_dns == expected, (dead, before)


def test_a_parked_record_with_another_address_is_never_put_back(production: Production) -> None:
    production.park("node-1")
    production.park("node-2")
    with production.api.store.transaction() as state:
        state["records"]["prod-node-2"]["content"] = "192.0.2.99"
    production.fail("node-3")
    production.round()
    assert production.in_dns == {"node-1"}


def test_the_records_of_others_are_left_alone(production: Production) -> None:
    production.set_record("www.example.org", "")
    for name in NODES:
        production.set_record("api-staging.example.org", name, stack="prod2")
    before = production.records
    production.fail("node-2")
    production.round()
    assert [id_ for id_ in before if production.records[id_] != before[id_]] == ["prod-node-2"]


def test_nothing_changes_while_the_cluster_is_unreachable(production: Production) -> None:
    production.fail("node-2")
    production.forbidden = ["/nodes"]
    assert "nodes: check failed" in production.round()
    assert production.in_dns == set(NODES)


def test_a_node_in_maintenance_is_neither_reported_nor_put_back(production: Production) -> None:
    production.drain("node-1")
    assert production.round() == {}
    production.park("node-2")
    production.fail("node-3")
    production.round()
    assert production.in_dns == {"node-2"}


def test_no_record_returns_to_a_host_that_has_moved_back(production: Production) -> None:
    production.park("node-1")
    for name in ("node-2", "node-3"):
        production.set_record(f"standby-{HOST}", name)
    production.set_record(HOST, "")
    production.fail("node-3")
    production.round()
    assert production.in_dns == {""}


def test_a_revoked_token_warns_before_it_is_needed(production: Production) -> None:
    assert production.round() == {}
    production.api.revoked.add(TOKEN)
    (problem,) = production.round().values()
    assert not problem.critical
    assert "HTTP 403" in problem.cause
    assert "honeydue:alerts.dnsToken" in format_fix(problem.fix)


def test_a_token_that_was_made_read_only_warns_before_it_is_needed(production: Production) -> None:
    assert production.round() == {}
    production.api.refuse("forbidden", "POST *", times=2)
    production.now += 60 * MINUTE
    for _ in range(2):
        assert list(production.round()) == ["DNS failover: not working"]


def test_a_failed_rename_leaves_the_manual_remedy_and_is_retried(production: Production) -> None:
    production.fail("node-2")
    production.api.refuse("unavailable", "POST *")
    assert f"{HOST} → node-2.{HOST}" in format_fix(production.round()["node-2: down"].fix)
    production.round()
    assert production.in_dns == {"node-1", "node-3"}


@pytest.mark.parametrize("end", ["passes", "fails halfway"])
@pytest.mark.parametrize("token", ["new-token-" * 4, None])
def test_a_rollback_never_brings_back_an_old_token(token: str | None, end: End) -> None:
    urls = {"urgentUrl": "https://checks.test/1", "warningUrl": "https://checks.test/2"}
    deployed = after({"alerts": urls | {"dnsToken": TOKEN}})
    file = edited(FIRST, {"release": "bbbbbbb", "alerts": urls, "alerts.dnsToken": token})
    deployed = deployed.run(deployed.plan(file), end)
    assert deployed.plan_rollback().settings.dns_token == (token or "")


@pytest.mark.parametrize("has_token", [True, False])
def test_a_drained_node_is_a_warning_even_while_it_is_off(
    production: Production, has_token: bool
) -> None:
    if not has_token:
        production.remove_the_token()
    production.nodes["node-2"]["spec"] = {"unschedulable": True}
    production.nodes["node-2"]["metadata"]["annotations"] = {DRAINED: "true"}
    production.park("node-2")
    for change in (production.recover, production.fail):
        change("node-2")
        (problem,) = production.round().values()
        assert (problem.symptom, problem.critical) == ("drained", False)
        assert format_fix(problem.fix) == "ops nodes restart node-2"
        assert production.in_dns == {"node-1", "node-3"}


@pytest.mark.parametrize("has_token", [True, False])
def test_a_cordon_with_kubectl_does_not_excuse_a_dead_node(
    production: Production, has_token: bool
) -> None:
    if not has_token:
        production.remove_the_token()
    production.nodes["node-2"]["spec"] = {"unschedulable": True}
    assert production.round() == {}
    production.fail("node-2")
    assert production.round()["node-2: down"].critical


def test_nor_does_the_annotation_that_kubectl_uncordon_has_left(production: Production) -> None:
    production.nodes["node-2"]["metadata"]["annotations"] = {DRAINED: "true"}
    assert production.round() == {}
    production.fail("node-2")
    assert production.round()["node-2: down"].critical


def test_a_parked_node_with_a_cordon_gets_no_advice_to_repair(production: Production) -> None:
    """A repair leaves the records of a cordoned node as they are."""
    production.nodes["node-2"]["spec"] = {"unschedulable": True}
    production.park("node-2")
    assert format_fix(production.round()["node-2: out of DNS"].fix) == "ops nodes restart node-2"


def test_without_a_token_the_alert_allows_that_the_node_has_left_dns(
    production: Production,
) -> None:
    production.remove_the_token()
    production.fail("node-2")
    assert "unless you have already" in production.round()["node-2: down"].cause
