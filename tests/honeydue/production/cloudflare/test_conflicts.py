"""A stack never adds its records to a host that points elsewhere."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Final

import pulumi
import pytest
from werkzeug.test import Client

from honeydue.advice import format_fix
from honeydue.clients.pulumi.state import ROOT
from honeydue.config.operation import Operation, Rebuild
from honeydue.errors import OpsError
from tests.support import sample
from tests.support.program import Vendors, rerun, run
from tests.support.recording import Recorded
from tests.support.vendor_faults import Fault, inject

ZONE: Final = f"/client/v4/zones/{sample.CONFIG['dns']['zoneId']}"
LOGIN: Final = {"Authorization": f"Bearer {sample.CONFIG['cloudflareToken']}"}
OWN: Final = "honeydue-1, made by Pulumi stack prod"
NEW_HOST: Final = sample.with_service("admin", hosts=["admin", "app"])
AddRecord = Callable[..., None]


@pytest.fixture
def add_record(vendors: Vendors) -> AddRecord:
    def add(name: str, comment: str = "", content: str = "192.0.2.9", type_: str = "A") -> None:
        record = {"name": name, "type": type_, "content": content, "comment": comment, "ttl": 1}
        client = Client(vendors.cloudflare.wsgi_app)
        assert client.post(f"{ZONE}/dns_records", json=record, headers=LOGIN).status_code == 200

    return add


def deployed() -> list[Recorded]:
    """Return the DNS records and the outputs of a stack that has been deployed."""
    records = run().all("DnsRecord")
    return [replace(records[0], type=ROOT, outputs={"deployed": True}), *records]


@pytest.fixture
def warnings(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    logged: list[str] = []
    monkeypatch.setattr(pulumi.log, "warn", logged.append)
    return logged


@pytest.mark.parametrize("operation", [None, Rebuild()])
@pytest.mark.parametrize(("content", "type_"), [("192.0.2.9", "A"), ("old.vendor.net", "CNAME")])
def test_a_first_update_beside_a_live_cluster_is_refused_before_any_resource_is_declared(
    add_record: AddRecord,
    monkeypatch: pytest.MonkeyPatch,
    operation: Operation | None,
    content: str,
    type_: str,
) -> None:
    add_record("admin", "the old server", content, type_)
    declared: list[object] = []

    def note(resource: object) -> dict[str, object]:
        declared.append(resource)
        return {}

    with pytest.raises(
        OpsError, match=f"admin.myhoneydue.com already points to {content}"
    ) as error:
        rerun(monkeypatch, operation=operation, outputs=note)

    assert "ops init --from KUBECONFIG" in format_fix(error.value.fix)
    assert not declared


@pytest.mark.parametrize(
    ("stack", "comment", "owner"),
    [
        ("prod", "honeydue-staging-1, made by Pulumi stack staging", "the stack staging"),
        ("prod", "shop-1, made by Pulumi stack prod", "the cluster shop"),
        ("try", OWN, "the stack prod"),
    ],
)
def test_the_host_of_another_stack_is_refused(
    add_record: AddRecord, monkeypatch: pytest.MonkeyPatch, stack: str, comment: str, owner: str
) -> None:
    add_record("app", comment)
    full_name = sample.with_service("admin", hosts=["app.myhoneydue.com"])
    with pytest.raises(OpsError, match=owner) as error:
        rerun(monkeypatch, full_name, stack=stack)
    assert f"Pulumi.{stack}.yaml" in format_fix(error.value.fix)
    assert "--from" not in format_fix(error.value.fix)


def test_a_host_that_is_added_later_is_refused_too(
    add_record: AddRecord, monkeypatch: pytest.MonkeyPatch
) -> None:
    add_record("api", OWN)
    add_record("app")
    with pytest.raises(OpsError, match=r"app\.myhoneydue\.com already points to") as error:
        rerun(monkeypatch, NEW_HOST, state=deployed())
    assert "--from" not in format_fix(error.value.fix)


def test_a_host_that_is_added_after_a_move_waits_for_the_next_one(
    add_record: AddRecord, monkeypatch: pytest.MonkeyPatch
) -> None:
    add_record("api", OWN)
    add_record("app")
    move = sample.config("move", {"kubeconfig": "old.yaml"})
    records = rerun(monkeypatch, NEW_HOST, move, state=deployed(), preview=True).all("DnsRecord")
    names = {record.inputs["name"].removesuffix(".myhoneydue.com") for record in records}
    assert {"api", "standby-app"} <= names
    assert "app" not in names


def test_a_move_expects_the_old_clusters_records(
    add_record: AddRecord, monkeypatch: pytest.MonkeyPatch
) -> None:
    add_record("api")
    move = sample.config("move", {"kubeconfig": "old.yaml"})
    records = rerun(monkeypatch, move, preview=True).all("DnsRecord")
    assert {record.inputs["name"][:7] for record in records} == {"standby"}


def test_a_mistake_in_another_stack_never_blocks_the_hosts_that_production_has(
    add_record: AddRecord, monkeypatch: pytest.MonkeyPatch
) -> None:
    add_record("api", "honeydue-staging-1, made by Pulumi stack staging")
    assert rerun(monkeypatch, NEW_HOST, state=deployed(), preview=True).all("DnsRecord")


@pytest.mark.usefixtures("vendors")
def test_the_operators_own_record_without_content_stops_no_run(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    state = deployed()
    caa = replace(state[-1], name="caa", outputs={"name": "myhoneydue.com", "data": {}})
    assert rerun(monkeypatch, NEW_HOST, state=[*state, caa], preview=True).all("DnsRecord")


def test_a_new_host_is_refused_if_the_records_cannot_be_read(
    vendors: Vendors, monkeypatch: pytest.MonkeyPatch
) -> None:
    fault = Fault("status", path="*/dns_records", times=9, status=403, code="10000")
    inject(vendors.cloudflare.app, fault)
    with pytest.raises(OpsError, match="list DNS records"):
        rerun(monkeypatch)


def test_a_leftover_of_an_interrupted_run_gets_a_warning(
    add_record: AddRecord, monkeypatch: pytest.MonkeyPatch, warnings: list[str]
) -> None:
    add_record("api", OWN)
    add_record("mail")
    rerun(monkeypatch, preview=True)
    (warning,) = (warning for warning in warnings if "192.0.2.9" in warning)
    assert "left over from an interrupted run" in warning
    assert "ops repair" in warning


@pytest.mark.parametrize(("mode", "warns"), [("flexible", True), ("full", False)])
def test_a_stack_that_does_not_manage_the_zone_is_warned_of_a_mode_that_cannot_work(
    vendors: Vendors, monkeypatch: pytest.MonkeyPatch, warnings: list[str], mode: str, warns: bool
) -> None:
    client = Client(vendors.cloudflare.wsgi_app)
    client.patch(f"{ZONE}/settings/ssl", json={"value": mode}, headers=LOGIN)
    changes = sample.config("dns.manageZone", False), sample.config("dns.ssl", "strict")
    rerun(monkeypatch, *changes, preview=True)
    assert any(warning.endswith("honeydue:dns.ssl flexible") for warning in warnings) == warns
