"""Test that a stranger's resource never counts as this stack's, which could later delete it."""

from __future__ import annotations

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding

from honeydue.ops.vendors.inventory import Existing, Vendors
from tests.support.fake_production import CONFIG, HOST, LABELS, RECORD, SERVER, FakeProduction
from tests.support.fake_pulumi import resource

ZONE = f"/client/v4/zones/{CONFIG['honeydue:dns']['zoneId']}"


def find(prod: FakeProduction, type_: str, **inputs: object) -> Existing | None:
    return Vendors(prod.stack).find(resource(type_, "name", inputs))


@pytest.mark.parametrize("name", ["of-another-stack", "of-another-cluster", "unlabelled"])
def test_a_server_is_ours_only_with_both_labels(prod: FakeProduction, name: str) -> None:
    found = find(prod, SERVER, name=name, labels=LABELS)
    assert found
    assert found.missing


def test_a_record_is_ours_only_with_its_host_its_type_and_our_comment(prod: FakeProduction) -> None:
    record = prod.pulumi.named("honeydue-2-a")
    ours = record["inputs"] | {"content": "192.0.2.1"}
    prod.park("honeydue-2")

    assert find(prod, RECORD, **ours) == Existing(id=record["id"])
    assert find(prod, RECORD, **ours | {"type": "AAAA"}) is None
    assert find(prod, RECORD, **ours | {"name": f"other-{HOST}"}) is None
    assert find(prod, RECORD, **ours | {"name": "api-other.myhoneydue.com"}) is None
    manual = find(prod, RECORD, **ours | {"name": "www.myhoneydue.com"})
    assert manual
    assert manual.missing


def test_a_certificate_for_another_key_is_not_ours(prod: FakeProduction) -> None:
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, HOST)])
    theirs, ours = (
        x509.CertificateSigningRequestBuilder(name)
        .sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
        .public_bytes(Encoding.PEM)
        .decode()
        for _ in range(2)
    )
    order = {"hostnames": [HOST], "request_type": "origin-ecc", "requested_validity": 365}
    prod.clouds.request("POST", "/client/v4/certificates", csr=theirs, **order)
    type_ = "cloudflare:index/originCaCertificate:OriginCaCertificate"

    assert find(prod, type_, csr=theirs)
    assert find(prod, type_, csr=ours) is None
