"""The wait for a rollout, on a simulated clock."""

from __future__ import annotations

import pytest

from honeydue.application import rollout
from honeydue.errors import OpsError, ReleaseError
from honeydue.local.waiting import no_report
from tests.support.fake_rollout import LOG, PROBE, FakeRollout


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> FakeRollout:
    cluster = FakeRollout(replicas=1)
    cluster.own_the_clock(monkeypatch, rollout)
    monkeypatch.setattr(rollout, "POLL_SECONDS", 3)
    return cluster


def test_a_crashing_release_fails_again_when_it_reuses_its_replica_set(
    cluster: FakeRollout,
) -> None:
    for _ in range(2):
        cluster.apply("crashes")
        with pytest.raises(ReleaseError, match=LOG) as failure:
            rollout.wait(cluster, "api", no_report)
        assert failure.value.service == "api"
        cluster.apply("old")
        rollout.wait(cluster, "api", no_report)
        assert cluster.running == {"old": 1}


def test_a_rollout_is_not_finished_while_its_only_pod_is_unavailable(cluster: FakeRollout) -> None:
    """A singleton is in this state once its old pod has stopped."""
    cluster.change("pulumi", replicas=0)
    cluster.apply("crashes")
    cluster.change("pulumi", replicas=1)
    assert cluster.running == {"crashes": 1}
    with pytest.raises(ReleaseError):
        rollout.wait(cluster, "api", no_report)


def test_a_waiting_rollout_shows_the_probes_message_until_its_deadline(
    cluster: FakeRollout,
) -> None:
    cluster.change("pulumi", progressDeadlineSeconds=10)
    cluster.apply("never-ready")
    lines: list[str] = []
    with pytest.raises(OpsError, match=PROBE):
        rollout.wait(cluster, "api", lines.append)
    assert PROBE in lines[-1]
    assert cluster.clock > 10


def test_a_rollout_that_is_undone_with_kubectl_does_not_count_as_finished(
    cluster: FakeRollout,
) -> None:
    cluster.apply("new")
    cluster.later[1] = lambda: cluster.apply("old")
    with pytest.raises(OpsError):
        rollout.wait(cluster, "api", no_report)
