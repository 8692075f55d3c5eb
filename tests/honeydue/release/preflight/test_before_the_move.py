"""The program while the old cluster still has the users."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

import pytest
from cloudflare.types.dns.record_response import ARecord
from lightkube.resources.apps_v1 import Deployment

from honeydue.clients.cloudflare import Cloudflare
from honeydue.clients.pulumi.state import ROOT
from honeydue.config.operation import Rollback
from honeydue.errors import OpsError
from honeydue.health.records import CREATED_BY
from honeydue.release.history.store import STASH
from rehearsal.clouds.cloudflare import FakeCloudflare
from tests.support.hetzner_cloud import Running
from tests.support.program import Vendors, cluster_with, rerun, run, set_ssl_mode
from tests.support.recording import Recorded, Recording, managed_inputs
from tests.support.sample import BEFORE_THE_MOVE, Change, config
from tests.support.vendor_faults import RATE_LIMIT, Fault, inject

STRICT: Final = config("dns.ssl", "strict")
OURS: Final = ARecord.construct(name="api.myhoneydue.com", comment=f"honeydue-1{CREATED_BY}prod")
REVOKED: Final = Fault("status", times=99, status=403, code="10000")


def test_the_new_cluster_does_not_affect_users_of_the_old_cluster(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The old cluster's worker still sends reminders, so a second worker would duplicate them."""
    hosts = {"api.myhoneydue.com", "admin.myhoneydue.com", "myhoneydue.com"}
    monkeypatch.setattr(Cloudflare, "records", lambda _: [])
    recording = run(BEFORE_THE_MOVE)
    records = {record.inputs["name"] for record in recording.all("DnsRecord")}
    assert len(records) == 3
    assert not records & hosts
    assert not recording.all("ZoneSetting")
    replicas = {
        service: recording.named(f"workloads-{service}").inputs["spec"]["replicas"]
        for service in ("api", "worker", "admin")
    }
    assert replicas == {"api": 3, "worker": 0, "admin": 2}
    urns = {resource.urn for resource in run()}
    assert {resource.urn for resource in recording} <= urns, "the move replaces nothing"


def traefiks_tls(recording: Recording) -> Recorded:
    (found,) = (item for item in recording.all("ConfigMap") if "tls:" in str(item.inputs["data"]))
    return found


def test_traefik_requires_a_client_certificate_only_once_cloudflare_presents_it(
    vendors: Vendors, monkeypatch: pytest.MonkeyPatch
) -> None:
    set_ssl_mode(vendors.cloudflare, "strict")
    moving = rerun(monkeypatch, BEFORE_THE_MOVE, STRICT, preview=True)
    assert "clientAuth" not in str(traefiks_tls(moving).inputs)
    cleaned_up = rerun(monkeypatch, STRICT, preview=True)
    assert "clientAuth" in str(traefiks_tls(cleaned_up).inputs)
    assert cleaned_up.named("edge-tls-client-auth").urn in traefiks_tls(cleaned_up).depends_on


def test_the_certificate_for_an_unmanaged_zone_covers_the_standby_names(
    vendors: Vendors, monkeypatch: pytest.MonkeyPatch
) -> None:
    set_ssl_mode(vendors.cloudflare, "strict")
    recording = rerun(monkeypatch, BEFORE_THE_MOVE, STRICT, config("dns.manageZone", False))
    names = recording.one("OriginCaCertificate").inputs["hostnames"]
    assert {record.inputs["name"] for record in recording.all("DnsRecord")} < set(names)
    assert "api.myhoneydue.com" in names
    assert names == sorted(names), "any other order would replace the certificate in every run"


@pytest.mark.gate
@pytest.mark.usefixtures("vendors")
def test_a_run_that_switches_no_traffic_needs_no_vendor(
    hetzner: Running, cloudflare: FakeCloudflare, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = rerun(monkeypatch, BEFORE_THE_MOVE)
    apps = (hetzner.cloud.app, cloudflare.app)
    for app in apps:
        app.refuse("unavailable", times=5000)
    again = rerun(monkeypatch, BEFORE_THE_MOVE, state=before)
    assert managed_inputs(again) == managed_inputs(before)

    rollback = Rollback(revision=1)
    for preview in (True, False):
        after = rerun(monkeypatch, preview=preview, state=before, operation=rollback)
        assert after.named("workloads-api").inputs == before.named("workloads-api").inputs


def test_a_revoked_cloudflare_token_does_not_block_a_rollback_during_a_move(
    vendors: Vendors, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = rerun(monkeypatch, config("move", {"kubeconfig": "old.yaml"}))
    inject(vendors.cloudflare.app, REVOKED)
    rerun(monkeypatch, state=before, operation=Rollback(revision=1))
    with pytest.raises(OpsError, match="list DNS records"):
        rerun(monkeypatch, BEFORE_THE_MOVE, state=before, preview=True)


@pytest.mark.parametrize(("workers", "fault"), [(0, replace(RATE_LIMIT, times=99)), (1, REVOKED)])
def test_without_cloudflare_a_rollback_leaves_the_worker_as_an_unrecorded_move_has_left_it(
    vendors: Vendors, monkeypatch: pytest.MonkeyPatch, workers: int, fault: Fault
) -> None:
    with pytest.MonkeyPatch.context() as earlier:
        earlier.setattr(Cloudflare, "records", lambda _: [] if workers else [OURS])
        before = rerun(monkeypatch, BEFORE_THE_MOVE)
    cluster = cluster_with(before)
    assert cluster.stored(Deployment, "worker")["spec"]["replicas"] != workers
    cluster.patch(Deployment, "worker", spec={"replicas": workers})
    inject(vendors.cloudflare.app, fault)

    state = [*before, replace(before.resources[0], type=ROOT, urn="", outputs=before.exports)]
    after = rerun(monkeypatch, state=state, operation=Rollback(revision=1), cluster=cluster)

    assert after.named("workloads-worker").inputs["spec"]["replicas"] == workers
    for record in after.all("DnsRecord"):
        assert record.inputs["name"] == before.named(record.name).inputs["name"]


@pytest.mark.usefixtures("vendors")
def test_a_deploy_that_may_migrate_says_so_while_the_old_cluster_has_the_users(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def warns(*changes: Change, state: Iterable[Recorded] = ()) -> bool:
        shown: list[str] = []
        monkeypatch.setattr("pulumi.log.info", lambda message, **_: shown.append(message))
        rerun(monkeypatch, BEFORE_THE_MOVE, *changes, state=state, preview=True)
        return "both clusters share the database" in "".join(shown)

    warnings: list[str] = []
    monkeypatch.setattr("pulumi.log.warn", lambda message, **_: warnings.append(message))

    deployed = [resource for resource in run(BEFORE_THE_MOVE) if resource.type == STASH]
    newer = config("release", "bbbbbbb")
    assert warns()
    assert "DANGER" not in str(warnings)
    assert warns(newer, state=deployed)
    assert "DANGER: this deploy may migrate" in str(warnings)
    assert not warns(state=deployed)
    monkeypatch.setattr(Cloudflare, "records", lambda _: [OURS])
    assert not warns(newer, state=deployed)
