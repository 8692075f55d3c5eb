"""`ops status` warns the operator who would not be alerted to an outage."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta

from honeydue.clients.kubernetes.client import HEARTBEAT
from tests.support import releases
from tests.support.fake_cluster import pod
from tests.support.fake_production import CONFIG, FakeProduction
from tests.support.fake_pulumi import secure

URLS = {"urgentUrl": "https://hc-ping.com/s3cret-a", "warningUrl": "https://hc-ping.com/s3cret-b"}


def ago(minutes: float) -> str:
    return (datetime.now(UTC) - timedelta(minutes=minutes)).isoformat()


def deploy_alerts(prod: FakeProduction) -> None:
    prod.edit({"honeydue:alerts": {name: secure(url) for name, url in URLS.items()}})
    empty = releases.Production()
    prod.set_history(empty.run(empty.plan(CONFIG | {"honeydue:alerts": URLS})).history)
    heartbeat = pod(HEARTBEAT, "honeydue-1")
    heartbeat["metadata"] |= {"namespace": HEARTBEAT, "creationTimestamp": ago(60)}
    prod.cluster.pods.append(heartbeat)


def log_round(prod: FakeProduction, minutes_ago: float, **undelivered: str) -> None:
    entry = {"time": ago(minutes_ago), "problems": [], "undelivered": undelivered}
    prod.cluster.others[f"{HEARTBEAT}/log"] = json.dumps(entry)


def warnings(prod: FakeProduction) -> list[str]:
    """Return the fixes of the findings about alerts, none of which may be critical."""
    findings = [found for found in prod.findings() if found["about"] == "alerts"]
    assert not any(found["critical"] for found in findings)
    assert not prod.plaintext("s3cret")
    return [found["fix"] for found in findings]


def test_a_dead_heartbeat_is_a_warning(prod: FakeProduction) -> None:
    inspect = f"kubectl --user honeydue-prod -n {HEARTBEAT} describe pods"
    deploy_alerts(prod)
    assert warnings(prod) == [inspect], "it has never finished a round"

    log_round(prod, 9)
    assert warnings(prod) == [inspect], "it hangs"

    log_round(prod, 0)
    assert warnings(prod) == []

    prod.cluster.pods.clear()
    assert warnings(prod) == [inspect], "it has no pod"


def test_an_undelivered_alert_is_a_warning_about_its_setting(prod: FakeProduction) -> None:
    deploy_alerts(prod)
    log_round(prod, 0, urgent="HTTP 404")
    (fix,) = warnings(prod)
    assert "honeydue:alerts.urgentUrl" in fix


def test_missing_alerts_are_a_warning_unless_they_are_turned_off(prod: FakeProduction) -> None:
    assert warnings(prod) == []
    prod.file.write_text(prod.file.read_text().replace('"honeydue:alerts": false,', ""))
    assert len(warnings(prod)) == 1
