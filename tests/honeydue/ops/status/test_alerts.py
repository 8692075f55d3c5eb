"""`ops status` warns the operator who would not be alerted to an outage."""

from __future__ import annotations

import re

from honeydue.clients.kubernetes.client import HEARTBEAT
from honeydue.production.alerts.failover import explain_failover_problem
from tests.honeydue.ops.status import faults
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import secure


def warnings(prod: FakeProduction) -> list[str]:
    """Return the fixes of the findings about alerts, none of which may be critical."""
    findings = [found for found in prod.findings() if found["about"] == "alerts"]
    assert not any(found["critical"] for found in findings)
    assert not prod.plaintext("s3cret")
    return [found["fix"] for found in findings]


def test_a_dead_heartbeat_is_a_warning(prod: FakeProduction) -> None:
    inspect = f"kubectl --user honeydue-prod -n {HEARTBEAT} describe pods"
    faults.deploy_alerts(prod)
    assert warnings(prod) == [inspect], "it has never finished a round"

    faults.log_round(prod, 9)
    assert warnings(prod) == [inspect], "it hangs"

    faults.log_round(prod, 0)
    assert warnings(prod) == []

    prod.cluster.pods.clear()
    assert warnings(prod) == [inspect], "it has no pod"


def test_an_undelivered_alert_is_a_warning_about_its_setting(prod: FakeProduction) -> None:
    faults.deploy_alerts(prod)
    faults.log_round(prod, 0, urgent="HTTP 404")
    (fix,) = warnings(prod)
    assert "honeydue:alerts.urgentUrl" in fix


def test_missing_alerts_are_a_warning_unless_they_are_turned_off(prod: FakeProduction) -> None:
    assert warnings(prod) == []
    prod.file.write_text(prod.file.read_text().replace('"honeydue:alerts": false,', ""))
    assert len(warnings(prod)) == 1


def test_the_alerts_row_says_whether_failover_is_on(prod: FakeProduction) -> None:
    faults.deploy_alerts(prod)
    faults.log_round(prod, 0)
    prod.ops("status")
    assert re.search(r"(?m)^alerts +on, .*; DNS failover is off$", prod.output)

    FakeProgram(prod).up({"alerts.dnsToken": secure("s3cret" * 7)})
    prod.ops("status")
    assert re.search(r"(?m)^alerts +on, .*; DNS failover is on$", prod.output)

    faults.log_round(prod, 0, explain_failover_problem("HTTP 403"))
    prod.ops("status")
    assert re.search(r"(?m)^alerts +on, .*; DNS failover is not working$", prod.output)
