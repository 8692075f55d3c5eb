"""The advice of `ops status` cures faults whose symptom does not show their cause."""

from __future__ import annotations

from typing import Final

import pytest

from tests.honeydue.ops.status import faults
from tests.support import sample
from tests.support.fake_cluster import ago
from tests.support.fake_production import HOST, FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import resource

CERTIFICATE: Final = "cloudflare:index/originCaCertificate:OriginCaCertificate"


@pytest.fixture(autouse=True)
def _healthy(prod: FakeProduction) -> None:
    faults.set_up(prod)


def follow_the_advice(prod: FakeProduction, options: str = "--yes") -> None:
    """Run the `ops` command of the first fix that status prints."""
    first_step = prod.findings()[0]["fix"].splitlines()[0]
    assert prod.ops(f"{first_step.rpartition('ops ')[2]} {options}") == 0


# Redis


def make_redis_unready(prod: FakeProduction) -> None:
    container = {"name": "redis", "image": "", "imageID": "", "restartCount": 0, "started": True}
    container |= {"ready": False, "state": {"running": {"startedAt": ago(hours=1)}}}
    faults.pod_of(prod, "redis")["status"] |= {
        "conditions": [{"type": "Ready", "status": "False"}],
        "containerStatuses": [container],
    }
    prod.cluster.others["deployments/redis"]["status"] = {}
    prod.cluster.others["redis/log"] = ""


def test_a_redis_that_cannot_write_gets_its_fix_although_it_is_unready(
    prod: FakeProduction,
) -> None:
    """test_redis_sh.py shows that the real one is unready then, and that a new pod cures it."""
    make_redis_unready(prod)
    faults.redis_info(aof_last_write_status="err", slave0="")(prod)
    findings = prod.findings()
    assert findings[0]["cause"] == "it cannot write to its disk"
    assert findings[0]["fix"].endswith("rollout restart deployment/redis")
    assert "Redis's copy" not in [found["about"] for found in findings]


@pytest.mark.parametrize("fault", [faults.unresponsive_redis, faults.redis_info(used_memory=92)])
def test_a_redis_that_is_unready_for_another_reason_is_reported_once(
    prod: FakeProduction, fault: faults.Fault
) -> None:
    make_redis_unready(prod)
    fault(prod)
    assert [found["about"] for found in prod.findings()] == ["redis"]


# The origin certificate


def add_certificate(prod: FakeProduction, zone: str = "myhoneydue.com", **fields: str) -> None:
    with prod.clouds.cloudflare.store.transaction() as store:
        store["certificates"]["77"] = {
            "id": "77",
            "certificate": sample.certificate(),
            "request_type": "origin-ecc",
            "hostnames": [f"*.{zone}"],
            **fields,
        }
    prod.pulumi.resources.append(resource(CERTIFICATE, "edge-origin", id="77"))


def has_the_certificate(prod: FakeProduction) -> bool:
    return any(entry["type"] == CERTIFICATE for entry in prod.pulumi.resources)


def test_the_advice_replaces_a_revoked_origin_certificate(prod: FakeProduction) -> None:
    def order_a_certificate() -> None:
        if not has_the_certificate(prod):  # Pulumi creates only what its state is missing.
            faults.responds(HOST, 200)(prod)

    FakeProgram(prod).meanwhile = order_a_certificate
    add_certificate(prod, revoked_at="2027-01-01T00:00:00Z")
    faults.responds(HOST, 526)(prod)

    follow_the_advice(prod)

    assert "was revoked" in prod.output
    assert prod.ops("status") == 0


@pytest.mark.parametrize("zone", ["myhoneydue.com", "the-previous-zone.com"])
def test_a_repair_keeps_a_valid_origin_certificate(prod: FakeProduction, zone: str) -> None:
    FakeProgram(prod)
    add_certificate(prod, zone)
    assert prod.ops("repair --yes") == 0
    assert has_the_certificate(prod)
