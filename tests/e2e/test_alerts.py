"""The heartbeat reports real faults and their recovery. test_rebuild.py loses its node."""

import re
import shlex
import time

import pytest

from rehearsal.traffic import edge
from tests.e2e.alerts import alerts_since, shorten_the_interval, wait_for_ping
from tests.e2e.setups import (
    one_node,
)
from tests.support.actions import KUBECTL, SET, output_of, set_commit
from tests.support.operator import OPS, STACK_FILE, Operator
from tests.support.user import User


def frequent_heartbeat(operator: Operator) -> None:
    shorten_the_interval(operator)
    one_node(operator)


pytestmark = [
    pytest.mark.cluster,
    pytest.mark.long,
    pytest.mark.production(setup=frequent_heartbeat),
]


def test_outages_are_reported_with_fixes_that_work(operator: Operator) -> None:
    wait_for_ping(operator, "No problems")
    redis = (*KUBECTL, "exec", "deployment/redis", "--", "redis-cli")
    operator.must(*redis, "SETRANGE", "large", str(260 * 2**20), "x")
    assert "OOM" in operator.run(*redis, "SET", "task", "lost").text
    operator.must(*KUBECTL, "delete", "deployment/admin")
    assert "Redis: rejects writes" in operator.run(*OPS, "status").out
    text = wait_for_ping(operator, "rejects writes", "admin: unavailable", ".test/: fails")
    fix = re.findall("fix: (.*pulumi config .*)", text)[0].replace(" ops ", f" {shlex.join(OPS)} ")
    operator.must("sh", "-c", f"{fix} --yes --allow-danger")  # It also recreates admin.
    assert operator.must(*redis, "SET", "task", "kept") == "OK\n"
    operator.must(*redis, "DEL", "large")
    wait_for_ping(operator, "No problems")


def test_undelivered_alerts_do_not_fail_a_deploy_and_can_be_disabled(operator: Operator) -> None:
    file = operator.checkout / STACK_FILE
    original = file.read_text()
    operator.must(*SET, "--secret", "honeydue:alerts.urgentUrl", typed="https://127.0.0.1:1/s3cret")
    text = operator.up() + operator.must(*OPS, "status")
    assert "alerts: not delivered" in text
    assert "s3cret" not in text
    operator.must("pulumi", "config", "rm", "honeydue:alerts")
    text = operator.must("pulumi", "up", "--yes")
    assert "DANGER: the alerts will be removed" in text
    operator.must("sh", "-c", re.findall("to turn them off: (.*)", text)[0])
    assert re.search(r"alerts +off\n", operator.must(*OPS, "status"))
    file.write_text(original)
    operator.up()


def test_a_hang_raises_the_urgent_alert(operator: Operator, user: User) -> None:
    set_commit(operator, "api", "hangs")
    operator.up(HONEYDUE_NO_VERIFY="1")
    began = time.time()
    with user.requesting(["/api/tasks/"], per_second=1):
        time.sleep(edge.RESPONSE_SECONDS)  # Traefik logs nothing until Cloudflare gives up.
        user.soon(lambda: "api: users get errors" in "".join(alerts_since(operator, began)))
        assert "api: users get errors" in output_of(operator, *OPS, "status", code=1)
