"""Test the cluster's keys. Losing them means losing the cluster and its snapshots."""

from __future__ import annotations

import base64
import hashlib

import yaml

from tests.support.program import run


def test_each_nodes_token_contains_the_hash_of_its_ca_file() -> None:
    for server in run().all("Server"):
        written = yaml.safe_load(server.inputs["userData"])["write_files"]
        files = {path["path"]: path["content"] for path in written}
        ca = base64.b64decode(files["/var/lib/rancher/k3s/server/tls/server-ca.crt"])
        token = yaml.safe_load(files["/etc/rancher/k3s/config.yaml"])["token"]
        assert token.startswith(f"K10{hashlib.sha256(ca).hexdigest()}::server:")


def test_no_plan_deletes_or_regenerates_a_cluster_key() -> None:
    keys = [resource for resource in run() if "honeydue:k3s:Pki$" in resource.urn]
    assert len(keys) >= 15
    for declared_key in keys:
        assert declared_key.protect, declared_key.name
        if declared_key.type.endswith("Cert"):
            assert declared_key.inputs["validityPeriodHours"] == 10 * 365 * 24
            assert not declared_key.inputs["earlyRenewalHours"]
        if declared_key.type.endswith("RandomPassword"):
            assert declared_key.inputs["special"] is False, (
                "it stands in a token, in YAML and for curl"
            )
