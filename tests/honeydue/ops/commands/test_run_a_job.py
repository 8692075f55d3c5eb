"""`ops run JOB` runs a scheduled job now."""

from __future__ import annotations

from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import resource
from tests.support.fake_workloads import OneOffPods


def test_a_scheduled_job_runs_its_own_command(prod: FakeProduction) -> None:
    job = {"build": {"target": "api"}, "command": ["cleanup", "$(HOME)"], "schedule": "0 3 * * *"}
    FakeProgram(prod).up({"services.cleanup": job})
    container = {"name": "cleanup", "image": "api:1", "args": job["command"]}
    spec = {"jobTemplate": {"spec": {"template": {"spec": {"containers": [container]}}}}}
    manifest = {"kind": "CronJob", "metadata": {"name": "cleanup"}, "spec": spec}
    type_ = "kubernetes:batch/v1:CronJob"
    urn = f"urn:pulumi:prod::honeydue::honeydue:kubernetes:Workloads${type_}::cleanup"
    prod.pulumi.resources.append(resource(type_, "cleanup", manifest, id="cleanup", urn=urn))
    pods = OneOffPods(prod)

    assert prod.ops("run cleanup") == 0
    assert pods.container["args"] == job["command"]
    pods.created.clear()
    assert prod.ops("run cleanup -- report") == 0
    assert pods.container["args"] == ["report"]
