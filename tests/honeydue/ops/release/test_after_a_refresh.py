"""`pulumi refresh` copies manual changes into the state, which must not hide them."""

from __future__ import annotations

import copy
from typing import Any

import pytest
from lightkube.resources.apps_v1 import Deployment, ReplicaSet
from lightkube.resources.core_v1 import Pod

from honeydue.clients.kubernetes.client import name_in
from honeydue.clients.pulumi.state import Type
from honeydue.production.kubernetes.provider import DECLARED_DATA
from honeydue.release.drift import detection
from tests.support.declared import declared
from tests.support.fake_api import FakeApi
from tests.support.fake_night import Night
from tests.support.fake_production import FakeProduction
from tests.support.releases import FIRST, End, after, edited

DANGER = "DANGER: a manual change to worker will be reverted: it is missing from the cluster"


@pytest.fixture
def night(prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> Night:
    """A production whose worker was deleted with kubectl, and then removed by a refresh."""
    night = Night(prod, monkeypatch)
    prod.edit({"honeydue:release": night.commit()})
    night.pulumi_up()
    del night.cluster.deployments["worker"]
    for kind in (Deployment, ReplicaSet, Pod):
        for name in night.cluster.names(kind):
            if name.startswith("worker"):
                night.cluster.discard(kind, name)
    prod.pulumi.resources = [
        entry
        for entry in prod.pulumi.resources
        if entry["type"] != Type.DEPLOYMENT or name_in(entry["inputs"]) != "worker"
    ]
    return night


@pytest.mark.parametrize("has_new_code", [True, False])
def test_a_deleted_worker_returns_only_with_consent(night: Night, has_new_code: bool) -> None:
    command = f"deploy {night.commit() if has_new_code else '--settings-only'} --yes"

    code, text = night.ops(command)
    assert (code, DANGER in text) == (1, True)
    assert "worker" not in night.cluster.names(Deployment)

    assert night.ops(f"{command} --allow-danger")[0] == 0
    assert "worker" in night.cluster.names(Deployment)
    assert "DANGER" not in night.ops("deploy --settings-only --dry-run")[1]


def test_a_repair_returns_the_worker_without_a_refusal(night: Night) -> None:
    code, text = night.ops("repair --yes")
    assert code == 0, text
    assert "worker" in night.cluster.names(Deployment)


def test_removing_the_deleted_worker_from_the_stack_file_needs_no_consent(night: Night) -> None:
    night.prod.edit({"honeydue:services.worker": None})
    code, text = night.ops("deploy --settings-only --yes")
    assert code == 0, text
    assert "worker" not in night.cluster.names(Deployment)


def test_a_one_off_command_of_the_deleted_worker_advises_a_repair(night: Night) -> None:
    code, text = night.ops("run worker -- fix")
    assert code == 1
    assert "worker is missing from the cluster" in text
    assert "ops repair" in text


@pytest.mark.parametrize(
    ("edit", "is_manual"),
    [({"services.api.hosts": ["api/v2"]}, False), ({"release": "b" * 7}, True)],
)
def test_a_route_that_a_failed_deploy_has_replaced_is_no_manual_change(
    edit: dict[str, Any], is_manual: bool
) -> None:
    """A deploy deletes such a route before its smoke test, and a refresh then forgets it."""
    production = after({})
    failed = production.run(production.plan(edited(FIRST, edit)), "fails halfway")
    history = failed.history.model_copy(update={"objects": [("Ingress", "honeydue-0123456789")]})
    entry, cluster = entry_of("Secret", "database-login"), FakeApi()
    cluster.put(entry["inputs"])

    drifts = detection.compare(cluster, [entry], expected=history.expected_objects)

    assert any(drift.is_manual for drift in drifts) == is_manual


@pytest.mark.parametrize("kind", ["ConfigMap", "Secret"])
@pytest.mark.parametrize(("end", "is_manual"), [("fails", False), ("passes", True)])
def test_configuration_may_have_been_replaced_by_any_unfinished_run(
    kind: str, end: End, is_manual: bool
) -> None:
    """Even a run that starts no rollout can replace a job's ConfigMap, as in an upgrade."""
    production = after({})
    update = production.plan(edited(FIRST, {"operator.apiCidrs": ["192.0.2.9/32"]}))
    history = production.run(update, end).history
    history = history.model_copy(update={"objects": [(kind, "honeydue-config-digest-0123456789")]})
    entry, cluster = entry_of("Secret", "database-login"), FakeApi()
    cluster.put(entry["inputs"])

    drifts = detection.compare(cluster, [entry], expected=history.expected_objects)

    assert any(drift.is_manual for drift in drifts) == is_manual


def entry_of(kind: str, name: str) -> dict[str, Any]:
    (found, *_) = (item for item in declared().all(kind) if name_in(item.inputs).startswith(name))
    return copy.deepcopy(vars(found))


@pytest.mark.parametrize(("kind", "name"), [("Secret", "database-login"), ("ConfigMap", "")])
def test_edited_data_is_still_drift(kind: str, name: str) -> None:
    entry, cluster = entry_of(kind, name), FakeApi()
    cluster.put(entry["inputs"])
    assert not detection.compare(cluster, [entry])

    entry["inputs"]["data"] = {**entry["inputs"]["data"], "PGPASSWORD": "bmV3"}
    cluster.put(entry["inputs"])
    (drift,) = detection.compare(cluster, [entry])
    assert (str(drift), drift.is_manual, drift.is_refreshed) == ("it differs in data", True, True)


def test_a_secret_that_kubectl_has_recreated_is_still_drift() -> None:
    entry, cluster = entry_of("Secret", "database-login"), FakeApi()
    del entry["inputs"]["metadata"]["annotations"]
    live = cluster.put(copy.deepcopy(entry["inputs"]))
    live["metadata"]["managedFields"] = [{"manager": "kubectl-create", "fieldsV1": {"f:data": {}}}]
    (drift,) = detection.compare(cluster, [entry])
    assert drift.is_manual


def test_a_secret_of_an_earlier_version_has_not_drifted() -> None:
    entry, cluster = entry_of("Secret", "database-login"), FakeApi()
    del entry["inputs"]["metadata"]["annotations"][DECLARED_DATA]
    cluster.put(entry["inputs"])
    assert not detection.compare(cluster, [entry])
