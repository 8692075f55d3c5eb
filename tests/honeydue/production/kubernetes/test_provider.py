"""Test the Kubernetes provider, object lifecycles and cluster-wide resources."""

from __future__ import annotations

import asyncio
import base64
import tempfile
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pulumi
import pulumi_kubernetes as kubernetes
import pytest
from cryptography import x509

from honeydue.clients.kubernetes.client import FIELD_OWNER
from honeydue.config.changes import value
from honeydue.config.versions import TRAEFIK_CHART
from honeydue.production.cloudflare.origin_pull import ORIGIN_PULL_CA
from honeydue.production.kubernetes import admission
from honeydue.production.kubernetes.provider import (
    DECLARED_SPEC,
    build_component_options,
    refuse_empty_kubeconfig,
    remove_copies,
)
from honeydue.production.kubernetes.traefik_values import traefik_values
from honeydue.release.drift.detection import restore_declared_spec
from rehearsal.traffic import chart
from tests.support.declared import declared, workloads
from tests.support.recording import record


def test_another_kubeconfig_replaces_nothing_and_no_preview_hides_a_dead_cluster() -> None:
    provider = declared().one("pulumi:providers:kubernetes")
    assert provider.inputs["clusterIdentifier"] == "honeydue-prod"
    assert provider.inputs["upsertExistingObjects"] == "true", "a killed `up` leaves some"
    assert provider.inputs["enableSecretMutable"] == "true", "a token is rotated in place"
    # These options would hide an unreachable cluster.
    assert not {"deleteUnreachable", "skipUpdateUnreachable"} & provider.inputs.keys()


@pytest.mark.parametrize("empty", ["", " \n"])
def test_an_empty_kubeconfig_never_becomes_the_operators_own_context(empty: str) -> None:
    with pytest.raises(pulumi.RunError, match="kubeconfig is empty"):
        refuse_empty_kubeconfig(empty)


def test_only_temporary_copies_of_this_clusters_admin_kubeconfig_are_deleted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    ours, theirs = (b"client-key-data: " + base64.b64encode(key) for key in (b"ours", b"theirs"))
    kept = {"kubeconfig1": theirs, "kubeconfig2": b"\xff", "saved-kubeconfig": ours}
    for name in ("kubeconfig", "kubeconfig.yaml", "kubeconfig-prod", "kubeconfig2.yaml"):
        kept[name] = ours
    for name, content in {**kept, "kubeconfig3": ours, "kubeconfig2948171635": ours}.items():
        (tmp_path / name).write_bytes(content)
    remove_copies("ours")
    assert {file.name for file in tmp_path.iterdir()} == kept.keys()


def test_every_object_has_a_fixed_name_and_is_deleted_with_the_namespace() -> None:
    namespace = declared().one("kubernetes:core/v1:Namespace")
    for resource in declared():
        if resource.type.startswith("kubernetes:"):
            metadata = resource.inputs["metadata"]
            assert metadata["name"], "or Pulumi adds a random suffix"
            # A different field manager would cause a conflict after a killed `up`.
            assert metadata["annotations"]["pulumi.com/patchFieldManager"] == FIELD_OWNER
            # So would a field that was set with kubectl, such as the pull token.
            assert metadata["annotations"]["pulumi.com/patchForce"] == "true"
            if metadata.get("namespace") == "honeydue":
                assert resource.deleted_with == namespace.urn, resource.name


def test_a_spec_is_repeated_whatever_its_types_unless_it_is_too_large() -> None:
    def program() -> None:
        options = build_component_options(kubernetes.Provider("kubernetes"))
        for name, size in (("small", 1), ("large", 300_000)):
            selector = kubernetes.meta.v1.LabelSelectorArgs(match_labels={"a": "b" * size})
            spec: Any = {"pod_selector": selector}
            kubernetes.networking.v1.NetworkPolicy(name, spec=spec, opts=options)

    small, large = (record(program).named(name).inputs for name in ("small", "large"))
    assert "match_labels" in small["metadata"]["annotations"][DECLARED_SPEC]
    assert restore_declared_spec(small) == small
    assert len(str(large["metadata"])) < 1000, "Kubernetes allows 256 KiB of annotations"


def test_the_copy_that_version_5_1_has_stored_still_shows_a_refreshed_change() -> None:
    annotations = {"honeydue.com/declared-spec": '{"replicas": 3}'}
    refreshed = {"metadata": {"annotations": annotations}, "spec": {"replicas": 0}}
    assert restore_declared_spec(refreshed)["spec"] == {"replicas": 3}


def test_traefiks_chart_reads_every_value_and_opens_two_ports() -> None:
    assert chart.VERSION == TRAEFIK_CHART, "the rehearsal has another one"
    values = traefik_values(namespace="honeydue", trusted_ips=["173.245.48.0/20"])
    assert chart.render(values)
    closed = {name for name, port in values["ports"].items() if port.get("hostIP") == "127.0.0.1"}
    assert values["ports"].keys() - closed == {"web", "websecure"}


@pytest.mark.parametrize(
    "path",
    [
        *("logs", "log", "accessLog", "core.strictTLSOptions", "deployment.tmpVolume", "hub"),
        *("persistence.emptyDir", "providers.file.content", "providers.kubernetesGateway"),
        *("providers.kubernetesCRD.safeNaming", "providers.kubernetesCRD.crossProviderNamespaces"),
        "providers.kubernetesCRD.defaultTLSResourcesNamespace",
        "providers.kubernetesIngress.crossProviderNamespaces",
    ],
)
def test_traefiks_values_avoid_what_differs_between_the_charts_40_and_41(path: str) -> None:
    """These values exist in only one chart's values.schema.json, or differ in type."""
    values = traefik_values(namespace="honeydue", trusted_ips=["173.245.48.0/20"])
    assert value(values, path) is None


def test_origin_pull_ca_is_renewed_half_a_year_before_it_expires() -> None:
    """If this test fails, download the new CA from Cloudflare.

    https://developers.cloudflare.com/ssl/origin-configuration/authenticated-origin-pull/set-up/global/
    """
    ca = x509.load_pem_x509_certificate(ORIGIN_PULL_CA.encode())
    assert ca.not_valid_after_utc > datetime.now(UTC) + timedelta(days=180)


def test_workloads_depend_on_the_admission_policy() -> None:
    """A new registry must be allowed before a workload uses it.

    test_admission_policy.py tests the policy on a real API server.
    """
    rule = declared().one("kubernetes:admissionregistration.k8s.io/v1:ValidatingAdmissionPolicy")
    (refused,) = (
        variable for variable in rule.inputs["spec"]["variables"] if variable["name"] == "refused"
    )
    assert r"^gitea\\.treytartt\\.com/admin/honeydue-" in refused["expression"]
    for workload in workloads().values():
        assert rule.urn in declared().closure(workload)


@pytest.mark.parametrize(("generation", "waits"), [(1, []), (2, [admission.SETTLE_SECONDS])])
def test_changed_admission_policy_gets_time_to_take_effect(
    monkeypatch: pytest.MonkeyPatch, generation: int, waits: list[float]
) -> None:
    waited: list[float] = []

    async def sleep(seconds: float) -> None:
        waited.append(seconds)

    monkeypatch.setattr(asyncio, "sleep", sleep)
    outputs = {"metadata": {"generation": generation}}
    hook = pulumi.ResourceHookArgs(urn="", id="", name="", type="", new_outputs=outputs)
    asyncio.run(admission.wait_until_effective(hook))
    assert waited == waits
