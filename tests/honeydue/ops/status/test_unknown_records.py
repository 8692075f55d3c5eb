"""`ops status` reports the DNS records that send our users to somebody else."""

import pytest

from tests.honeydue.ops.status import faults
from tests.support.fake_production import HOST, FakeProduction


@pytest.mark.parametrize(
    ("address", "comment"),
    [("192.0.2.66", "honeydue-1, made by Pulumi stack prod"), ("2001:db8::66", "")],
)
def test_a_record_that_the_state_lacks_is_reported_and_kept(
    prod: FakeProduction, address: str, comment: str
) -> None:
    prod.clouds.add_record(HOST, address, comment)
    before = prod.snapshot()

    (finding,) = (found for found in prod.findings() if found["about"] == "DNS")

    assert finding["critical"]
    assert address in finding["message"]
    assert prod.snapshot() == before


def test_an_edited_address_in_our_own_record_is_reported(prod: FakeProduction) -> None:
    faults.edited_record(prod)
    (found,) = (found for found in prod.findings() if "192.0.2.66" in found["cause"])
    assert found["critical"]
    assert found["fix"] == "to revert manual changes: ops repair"


def test_an_unknown_record_is_reported_once_the_users_have_moved(prod: FakeProduction) -> None:
    prod.edit({"honeydue:move": {"kubeconfig": "old.yaml"}})
    prod.clouds.add_record(HOST, "192.0.2.66", "")
    found = [finding for finding in prod.findings() if finding["about"] == "DNS"]
    assert [finding["symptom"] for finding in found] == ["unknown record"]
