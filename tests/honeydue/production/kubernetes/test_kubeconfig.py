"""Test the endpoint, users and role bindings of kubeconfigs."""

from __future__ import annotations

import yaml

from honeydue.production.kubernetes import access
from tests.support import sample
from tests.support.fake_cluster import NO_RESPONSE, FakeCluster
from tests.support.program import run
from tests.support.recording import Recording


def test_kubeconfig_points_at_a_healthy_manager() -> None:
    fake_cluster = FakeCluster(health={"honeydue-1": NO_RESPONSE})
    servers = {f"honeydue-{number}": f"203.0.113.{number}" for number in (1, 2, 3)}
    assert access.find_first_healthy(servers, fake_cluster.nodes()) == "honeydue-2"
    assert access.find_first_healthy(servers, {}) == "honeydue-1", "nobody answers"


def with_people(**people: int) -> Recording:
    return run(sample.config("kubeconfigs", people))


def authorized_groups(recording: Recording) -> dict[str, str]:
    """Person → their group."""
    binding = recording.named("kubeconfigs").inputs
    return {subject["name"].split(":")[1]: subject["name"] for subject in binding["subjects"]}


def test_each_kubeconfig_has_its_own_bound_group() -> None:
    recording = with_people(operator=1, anna=2)
    groups = authorized_groups(recording)
    assert groups.keys() == {"operator", "anna"}
    for person, number in (("operator", 1), ("anna", 2)):
        subject = recording.named(f"kubeconfigs-{person}-{number}-request").inputs["subject"]
        assert subject == {"commonName": person, "organization": groups[person]}
    texts = [
        recording.exports[f"{whose}ubeconfig{end}"]
        for whose, end in (("adminK", ""), ("k", "-operator"), ("k", "-anna"))
    ]
    users = [yaml.safe_load(text)["users"][0] for text in texts]
    assert [user["name"] for user in users] == ["system:admin", "honeydue-prod", "honeydue-prod"]
    assert yaml.safe_load(texts[2])["contexts"][0]["context"]["namespace"] == "honeydue"
    assert len({user["user"]["client-key-data"] for user in users}) == 3
    after = authorized_groups(with_people(operator=1, anna=3))
    assert after["operator"] == groups["operator"]
    assert after["anna"] != groups["anna"], "the old key is shut out"
