"""Test a service's `patch` against the pod spec that Pulumi sends to Kubernetes."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pulumi
import pytest
from pulumi_kubernetes.core import v1 as core

from honeydue.config.models.settings import Settings
from honeydue.production.application.pods import PodConfiguration, merge_patch, pod_spec
from honeydue.release.history.release import hash_pod_templates
from tests.support.recording import record
from tests.support.sample import FOREIGN, settings, with_service


def patched(container: dict[str, Any], **pod: object) -> Settings:
    patch = {"containers": [{"name": "new", **container}], **pod}
    return settings(with_service("new", image=FOREIGN, healthcheck=["ping"], patch=patch))


def sent(config: Settings, name: str = "new") -> Any:
    def program() -> None:
        image = pulumi.Output.from_input(FOREIGN)
        core.Pod(name, spec=pod_spec(config.services[name], image, PodConfiguration()))

    return record(program).named(name).inputs["spec"]


def removals(value: Any) -> Iterator[Any]:
    """Yield a patch for each field at any depth, which removes only that field."""
    if isinstance(value, dict):
        for key, item in value.items():
            yield {key: None}
            for patch in removals(item):
                yield {key: patch}
    elif isinstance(value, list):
        for item in value:
            if isinstance(item, dict) and "name" in item:
                for patch in removals(item):
                    yield [{"name": item["name"], **patch}]


@pytest.mark.parametrize("name", ["api", "new"])
def test_every_field_is_found_by_its_kubernetes_name(name: str) -> None:
    config = patched({})
    spec = pod_spec(config.services[name], FOREIGN, PodConfiguration())
    assert [
        patch for patch in removals(sent(config, name)) if merge_patch(spec, patch) == spec
    ] == []


def test_an_exec_probe_is_replaced_and_the_operators_own_keys_are_kept() -> None:
    probe = {"exec": None, "tcpSocket": {"port": 6060}}
    labels = {"disk_type": "a", "diskType": "b", "exec_": "c"}
    spec = sent(patched({"livenessProbe": probe}, nodeSelector=labels))
    (container,) = spec["containers"]
    assert container["livenessProbe"].keys() & {"exec", "exec_", "tcpSocket"} == {"tcpSocket"}
    assert container["readinessProbe"]["exec"] == {"command": ["ping"]}
    assert spec["nodeSelector"] == labels


def test_a_patched_probe_command_applies_and_keeps_its_stored_hash() -> None:
    config = patched({"livenessProbe": {"exec": {"command": ["alive"]}}})
    assert sent(config)["containers"][0]["livenessProbe"]["exec"] == {"command": ["alive"]}
    assert hash_pod_templates(config)["new"] == "62f9c5c71a"  # computed by version 3.2.0
