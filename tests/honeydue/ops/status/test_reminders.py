"""Status and the warning alert ask for a move's clean-up, and report a needless `flexible`."""

from __future__ import annotations

import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from werkzeug.wrappers import Response

from honeydue.clients.pulumi.state import State
from honeydue.production.alerts.monitor import Monitor
from honeydue.production.alerts.reminders import ANNOTATION, find_heartbeat_reminders
from rehearsal.cluster.certificates import self_signed
from tests.honeydue.production.alerts.monitored import CONFIG, World
from tests.support import sample
from tests.support.fake_production import CLOUDFLARE, HOST, FakeProduction
from tests.support.fake_pulumi import read_config, secure
from tests.support.program import rerun
from tests.support.provider_outputs import vendor
from tests.support.recording import Recorded
from tests.support.releases import settings_of
from tests.support.state import entry

RECORDS = f"/client/v4/zones/{sample.CONFIG['dns']['zoneId']}/dns_records"
MOVE = {"honeydue:move": {"kubeconfig": "old.yaml", "ssl": "flexible"}}
MOVE_OF_4_2 = {"honeydue:move": {"kubeconfig": "old.yaml"}, "honeydue:dns.ssl": "flexible"}


def for_the_pod(prod: FakeProduction, *state: Any, is_offline: bool = False) -> list[Any]:
    urls = {f"{kind}Url": secure(f"https://checks.test/{kind}") for kind in ("urgent", "warning")}
    prod.edit({"honeydue:alerts": urls})
    found = find_heartbeat_reminders(
        settings_of(read_config(prod.file)), State(list(state)), is_offline=is_offline
    )
    return list(json.loads(json.dumps(found)))


def reported(prod: FakeProduction) -> list[str]:
    """Return the fixes that status prints, after checking that the warning alert agrees."""
    symptoms = ("not cleaned up", "not encrypted")
    found = [finding for finding in prod.findings() if finding["symptom"] in symptoms]
    assert not any(finding["critical"] for finding in found)
    monitor = Monitor(replace(CONFIG, reminders=for_the_pod(prod)), World().get)
    alerts = [item for item in monitor.problems(datetime.now(UTC)) if item.symptom in symptoms]
    assert [(item.cause, item.critical) for item in alerts] == [(f["cause"], False) for f in found]
    return [finding["fix"] for finding in found]


@pytest.mark.parametrize("move", [MOVE, MOVE_OF_4_2])
@pytest.mark.parametrize(
    ("days", "has_users", "is_due"), [(13, True, False), (14, True, True), (99, False, False)]
)
def test_the_clean_up_is_due_two_weeks_after_the_users_have_moved(
    prod: FakeProduction, move: dict[str, Any], days: int, has_users: bool, is_due: bool
) -> None:
    prod.edit(move)
    with prod.clouds.cloudflare.store.transaction() as state:
        for record in state["records"].values():
            record["modified_on"] = f"{datetime.now(UTC) - timedelta(days):%Y-%m-%dT%H:%M:%SZ}"
            if record["name"] == HOST and not has_users:
                record["name"] = f"standby-{HOST}"
    assert ["config rm honeydue:move" in fix for fix in reported(prod)] == [True] * is_due


@pytest.mark.parametrize(("other", "is_needed"), [("old-api", False), ("blog", True)])
def test_flexible_is_reported_unless_another_host_needs_it(
    prod: FakeProduction, other: str, is_needed: bool
) -> None:
    prod.edit({"honeydue:dns.ssl": "flexible"})
    record = {"name": other, "type": "A", "content": "192.0.2.9", "ttl": 1, "proxied": True}
    prod.clouds.request("POST", RECORDS, **record)
    assert ["dns.ssl strict" in fix for fix in reported(prod)] == [True] * (not is_needed)


@pytest.mark.parametrize(
    ("kind", "content", "is_needed"),
    [
        ("AAAA", "100::", False),
        ("AAAA", "0100:0::1", False),
        ("A", "192.0.2.0", False),
        ("A", "192.0.2.1", False),
        ("CNAME", HOST, False),
        ("CNAME", "shops.vendor.net", True),
        ("AAAA", "2001:db8::100", True),
    ],
)
def test_a_name_that_only_redirects_does_not_need_flexible(
    prod: FakeProduction, kind: str, content: str, is_needed: bool
) -> None:
    prod.edit({"honeydue:dns.ssl": "flexible"})
    record = {"name": "web", "type": kind, "content": content, "ttl": 1, "proxied": True}
    prod.clouds.request("POST", RECORDS, **record)
    assert ["dns.ssl strict" in fix for fix in reported(prod)] == [True] * (not is_needed)


def test_a_run_without_cloudflare_keeps_the_deployed_reminders(prod: FakeProduction) -> None:
    prod.edit({"honeydue:dns.ssl": "flexible"})
    deployed = for_the_pod(prod)
    assert deployed
    about = {"annotations": {ANNOTATION: json.dumps(deployed)}}
    heartbeat = entry("kubernetes:apps/v1:Deployment", "heartbeat", metadata=about)
    assert for_the_pod(prod, is_offline=True) == []
    prod.network.apps[CLOUDFLARE] = Response(status=500)
    assert for_the_pod(prod, heartbeat) == deployed


@pytest.mark.usefixtures("vendors")
def test_a_deploy_gives_the_reminders_to_the_heartbeat(monkeypatch: pytest.MonkeyPatch) -> None:
    def outputs(resource: Recorded) -> dict[str, Any]:
        certificate, _ = self_signed("operator", ca=True)  # The heartbeat reads its expiry date.
        return {**vendor(resource), "certPem": certificate.decode()}

    urls = {"urgentUrl": "https://checks.test/1", "warningUrl": "https://checks.test/2"}
    program = rerun(monkeypatch, sample.config("alerts", urls), outputs=outputs)
    (heartbeat,) = (item.inputs for item in program.all("Deployment") if item.name == "heartbeat")
    assert "not encrypted" in heartbeat["metadata"]["annotations"][ANNOTATION]
    assert "not encrypted" in json.dumps(heartbeat["spec"])
