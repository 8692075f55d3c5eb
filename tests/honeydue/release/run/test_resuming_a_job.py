"""A job that a run resumes does not start the run that it has missed while it was suspended."""

import pytest
from lightkube.resources.batch_v1 import CronJob

from honeydue.config.operation import Repair
from tests.honeydue.release.run.test_during_a_switch import CHANGES, state_of
from tests.support import sample
from tests.support.program import cluster_with, rerun, run


@pytest.mark.usefixtures("vendors")
def test_a_repair_skips_the_missed_run(monkeypatch: pytest.MonkeyPatch) -> None:
    file = sample.settings(*CHANGES).config
    monkeypatch.setattr("honeydue.release.preflight.prepare.parsing.decoded", lambda _: file)
    cluster = cluster_with(run(*CHANGES))
    cluster.patch(CronJob, "cleanup", spec={"suspend": True})

    rerun(monkeypatch, *CHANGES, state=state_of(run(*CHANGES)), cluster=cluster, operation=Repair())

    job = cluster.stored(CronJob, "cleanup")
    assert not job["spec"].get("suspend")
    assert job["status"]["lastScheduleTime"]
