"""The real `__main__.py` while a database switch is unfinished (invariant 33)."""

from __future__ import annotations

from dataclasses import replace
from unittest import mock

import pytest
from lightkube.resources.apps_v1 import Deployment
from lightkube.resources.batch_v1 import CronJob

from honeydue.clients.pulumi.state import ROOT
from honeydue.config.operation import Operation, Rebuild, Repair, Rollback
from honeydue.errors import OpsError, UnreachableError
from honeydue.release.history.store import read_history
from honeydue.release.planning import switch_marker
from honeydue.release.planning.inputs import ProductionState
from honeydue.release.planning.switch_marker import Switch
from tests.support import sample
from tests.support.fake_rollout import FakeRollout
from tests.support.program import cluster_with, rerun, run
from tests.support.recording import Recorded, Recording
from tests.support.sample import EVERYTHING, config, with_service

pytestmark = pytest.mark.usefixtures("vendors")

RESUME = "ops database switch restored --to 1"
SERVICES = ("api", "worker", "admin")
CHANGES = (
    EVERYTHING,
    with_service("cleanup", build={"target": "api"}, command=["cleanup"], schedule="0 3 * * *"),
)


@pytest.fixture
def cluster() -> FakeRollout:
    cluster = cluster_with(run(*CHANGES))
    switch_marker.write(cluster, Switch(restored="restored", revision=1))
    return cluster


def started(cluster: FakeRollout) -> list[str]:
    names = [name for name in SERVICES if cluster.stored(Deployment, name)["spec"]["replicas"]]
    if not cluster.stored(CronJob, "cleanup")["spec"]["suspend"]:
        names.append("cleanup")
    return names


def state_of(recording: Recording) -> list[Recorded]:
    """Add the stack's outputs, by which the program finds the cluster."""
    root = replace(recording.resources[0], type=ROOT, urn="", outputs=recording.exports)
    return [root, *recording]


@pytest.mark.parametrize(
    "operation",
    [None, Rollback(revision=1), Repair(), Rebuild(from_file=True)],
    ids=["pulumi up", "rollback", "repair", "rebuild --from-file"],
)
def test_no_other_run_changes_anything(
    monkeypatch: pytest.MonkeyPatch, cluster: FakeRollout, operation: Operation | None
) -> None:
    state, before = state_of(run(*CHANGES)), cluster.snapshot()
    with pytest.raises(OpsError, match=RESUME):
        rerun(monkeypatch, *CHANGES, state=state, cluster=cluster, operation=operation)
    assert cluster.snapshot() == before


@pytest.mark.parametrize("edits", [[], [config("release", "bbbbbbb")]], ids=["same", "new"])
def test_a_deploy_that_could_not_reach_the_cluster_at_first_changes_no_service(
    monkeypatch: pytest.MonkeyPatch, cluster: FakeRollout, edits: list[sample.Change]
) -> None:
    state = state_of(run(*CHANGES))
    monkeypatch.setattr(ProductionState, "read", mock.Mock(side_effect=UnreachableError("down")))
    with pytest.raises(OpsError, match=RESUME):
        rerun(monkeypatch, *CHANGES, *edits, state=state, cluster=cluster)
    assert "workloads-api" not in cluster.timeline


@pytest.mark.parametrize("is_rebuilt", [False, True])
def test_the_services_stay_stopped_until_the_switch_starts_and_verifies_them(
    monkeypatch: pytest.MonkeyPatch, cluster: FakeRollout, is_rebuilt: bool
) -> None:
    recording = run(*CHANGES)
    # The rebuild starts without drift, because Pulumi's mocks run no hook that reports an update.
    if is_rebuilt:
        file = sample.settings(*CHANGES).config
        monkeypatch.setattr("honeydue.release.preflight.prepare.parsing.decoded", lambda _: file)
        state = state_of(recording)
        recording = rerun(monkeypatch, *CHANGES, state=state, cluster=cluster, operation=Rebuild())
    else:
        for name in SERVICES:
            cluster.patch(Deployment, name, spec={"replicas": 0, "paused": False})
        cluster.patch(CronJob, "cleanup", spec={"suspend": True})
    assert started(cluster) == []

    state, rollback = state_of(recording), Rollback(revision=1, ends_a_switch=True)
    recording = rerun(monkeypatch, *CHANGES, state=state, cluster=cluster, operation=rollback)

    assert started(cluster) == [*SERVICES, "cleanup"]
    last = read_history(map(vars, recording)).revisions[-1]
    assert (last.action, last.status) == ("rollback", "deployed")
    assert last.observed_seconds
