"""Test the resources declared for additional services."""

from __future__ import annotations

from typing import Any

import pulumi
import pulumi_kubernetes as k8s
import pytest

from honeydue.clients.kubernetes.client import FIELD_OWNER
from honeydue.production.kubernetes import provider
from tests.support import sample
from tests.support.declared import declared, pod, workloads
from tests.support.network_policies import reaches
from tests.support.recording import record
from tests.support.sample import GROWN, config, with_service


def container(name: str, *changes: sample.Change) -> dict[str, Any]:
    return dict(pod(workloads(*changes)[name])["containers"][0])


def test_a_migration_has_a_template_that_never_runs_by_itself() -> None:
    spec = declared(GROWN).named("workloads-api-pre-deploy").inputs["spec"]
    assert spec["suspend"]
    job = spec["jobTemplate"]["spec"]
    assert job.keys() == {"backoffLimit", "template"}, "a deadline would kill a migration"
    assert job["template"]["spec"]["containers"][0]["args"] == ["migrate"]


@pytest.mark.gate
def test_another_repository_does_not_build_the_application_again() -> None:
    before, after = (declared(*changes).named("release") for changes in ([], [GROWN]))
    assert before.inputs["triggers"] == after.inputs["triggers"]
    policy = declared(GROWN).one("ValidatingAdmissionPolicy")
    assert sample.FOREIGN in str(policy.inputs)


PRIVATE = with_service(
    "web",
    build={"path": "../web", "commit": "9f3c2ab", "secrets": ["NPM_TOKEN"]},
    secrets=["B2_KEY_ID"],
)


def test_a_build_secret_goes_to_its_build_and_a_new_value_builds_nothing() -> None:
    old, new = (declared(PRIVATE, config("secrets.NPM_TOKEN", f"npm-canary-{n}")) for n in (1, 2))
    build = new.named("release-web")
    assert build.inputs["environment"]["BUILD_SECRET_NPM_TOKEN"] == "npm-canary-2"
    assert "environment" in build.secrets
    request = build.inputs["environment"]["BUILD_REQUEST"]
    assert '"secrets": ["NPM_TOKEN"]' in request
    assert "npm-canary" not in build.inputs["create"] + request + str(new.named("release").inputs)
    assert build.inputs["triggers"] == old.named("release-web").inputs["triggers"]
    assert new.named("configuration-secrets-web").inputs["data"].keys() == {"B2_KEY_ID"}


def test_a_build_secret_must_exist() -> None:
    redis = with_service(
        "worker", build={"target": "worker", "secrets": ["REDIS_URL"]}, calls=["redis"]
    )
    for change, name in ((PRIVATE, "NPM_TOKEN"), (redis, "REDIS_URL")):
        (problem,) = sample.problems(change)
        assert f"secrets.{name}" in str(problem)


@pytest.mark.gate
def test_a_service_is_not_restarted_by_a_secret_it_does_not_list() -> None:
    more = config("secrets.STRIPE_KEY", "sample-stripe-key")
    assert container("agent", GROWN) == container("agent", GROWN, more)
    assert declared(GROWN).named("configuration-secrets-agent").inputs["data"].keys() == {
        "B2_KEY_ID"
    }


def test_a_file_secret_is_not_an_environment_variable() -> None:
    files = sample.both(
        with_service(
            "api",
            files={"/run/app": {"secrets": "all"}, "/run/app/k.p8": {"secret": "APNS_AUTH_KEY"}},
        ),
        with_service("worker", files={"/etc/key.p8": {"secret": "APNS_AUTH_KEY"}}),
    )
    api, worker = container("api", files), container("worker", files)
    assert "secret" not in str([api["envFrom"], worker["envFrom"]])
    assert [v["name"] for v in api["env"] if "valueFrom" in v] == ["REDIS_PASSWORD", "REDIS_URL"]
    (folder,) = (v["secret"] for v in pod(workloads(files)["api"])["volumes"] if "secret" in v)
    assert {"SECRET_KEY", "REDIS_URL", "k.p8"} <= {item["path"] for item in folder["items"]}
    variables = {variable["name"] for variable in worker["env"]}
    assert variables & {"SECRET_KEY", "APNS_AUTH_KEY"} == {"SECRET_KEY"}
    assert worker["volumeMounts"][-1]["subPath"] == "APNS_AUTH_KEY"


@pytest.mark.gate
def test_variables_follow_those_they_reference_and_a_patch_is_merged() -> None:
    patch = {"name": "admin", "livenessProbe": None, "readinessProbe": {"periodSeconds": 1}}
    change = with_service(
        "admin", environment={"A": "$(B)", "B": "b"}, patch={"containers": [patch]}
    )
    admin = container("admin", change)
    assert [variable["name"] for variable in admin["env"]] == ["PORT", "B", "A"]
    assert "livenessProbe" not in admin
    assert admin["readinessProbe"] == container("admin")["readinessProbe"] | {"periodSeconds": 1}


def test_the_books_plain_resource_gets_the_programs_field_manager() -> None:
    def program() -> None:
        about = k8s.meta.v1.ObjectMetaArgs(name="limits", namespace=pulumi.Output.from_input("a"))
        options = provider.build_component_options(k8s.Provider("kubernetes"))
        k8s.core.v1.ResourceQuota("limits", metadata=about, opts=options)

    metadata = record(program).named("limits").inputs["metadata"]
    assert (metadata["name"], metadata["namespace"]) == ("limits", "a")
    assert FIELD_OWNER in metadata["annotations"].values()


@pytest.mark.gate
def test_a_patched_probe_or_command_does_not_reach_the_migration() -> None:
    patch = {"name": "api", "args": ["serve"], "startupProbe": {"periodSeconds": 1}, "stdin": True}
    job = declared(GROWN, with_service("api", patch={"containers": [patch]})).named(
        "workloads-api-pre-deploy"
    )
    (own,) = job.inputs["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"]
    assert (own["args"], own["stdin"], "startupProbe" in own) == (["migrate"], True, False)


@pytest.mark.gate
def test_a_service_has_an_entrypoint_a_context_and_a_second_port() -> None:
    job = {"entrypoint": ["/tool"], "command": ["up"]}
    change = sample.both(
        with_service("api", entrypoint=["/server"], preDeploy=job, expose=[4434]),
        with_service("admin", calls=["api"], build={"context": "web"}),
    )
    recording = declared(change)
    assert container("api", change)["command"] == ["/server"]
    assert "'command': ['/tool']" in str(recording.named("workloads-api-pre-deploy").inputs)
    assert (
        recording.named("workloads-api-service").inputs["spec"]["ports"][-1]["targetPort"] == 4434
    )
    assert reaches("admin", "api", 4434, change)
    assert not reaches("worker", "api", 4434, change)
    build = recording.named("release").inputs["environment"]["BUILD_REQUEST"]
    assert '"context": "web", "dockerfile": "web/Dockerfile"' in build


@pytest.mark.parametrize(
    "given", [["sh", "-c", "ping"], ["CMD", "sh", "-c", "ping"], ["CMD-SHELL", "ping"]]
)
@pytest.mark.gate
def test_a_health_check_command_restarts_a_worker_but_not_its_migration(given: list[str]) -> None:
    change = with_service("worker", healthcheck=given, preDeploy=["migrate"])
    for probe in ("startupProbe", "readinessProbe", "livenessProbe"):
        assert container("worker", change)[probe]["exec"] == {"command": ["sh", "-c", "ping"]}
    assert "Probe" not in str(declared(change).named("workloads-worker-pre-deploy").inputs)


@pytest.mark.gate
def test_only_the_paused_job_is_suspended() -> None:
    job = {"build": {"target": "api"}, "secrets": "all", "schedule": "0 3 * * *"}
    recording = declared(with_service("paused", **job, suspend=True), with_service("due", **job))
    assert recording.named("workloads-paused").inputs["spec"]["suspend"]
    assert not recording.named("workloads-due").inputs["spec"]["suspend"]
