"""Run the same tests against Pulumi's Kubernetes provider and our fake."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import pytest
from lightkube.resources.apps_v1 import Deployment

from honeydue.clients.kubernetes.client import Kubernetes
from honeydue.local.waiting import wait_until
from rehearsal.home import Home
from rehearsal.plugins.server import start
from rehearsal.tools import pulumi
from tests.support.minimal_stack import PROJECT, environment

pytestmark = pytest.mark.gate

PROGRAM: Final = """
import json, pathlib, pulumi, pulumi_kubernetes as k8s

kubeconfig = pathlib.Path("kubeconfig").read_text()
provider = k8s.Provider("k8s", kubeconfig=kubeconfig, upsert_existing_objects=True)
fields = json.loads(pathlib.Path("deployment.json").read_text())
k8s.apps.v1.Deployment("trial", **fields, opts=pulumi.ResourceOptions(provider=provider))
"""
UP: Final = ("up", "--yes", "--skip-preview")


class Project:
    """A program with one Deployment."""

    def __init__(self, folder: Path, kubeconfig: str, variables: dict[str, str]) -> None:
        self.folder = folder
        self.variables = variables
        self.cluster = Kubernetes(kubeconfig)
        files = {"Pulumi.yaml": PROJECT, "__main__.py": PROGRAM, "kubeconfig": kubeconfig}
        for name, text in files.items():
            (folder / name).write_text(text)

    def declare(self, version: str, *, starts: bool = True, skip_await: bool = False) -> None:
        labels = {"app": "trial"}
        container = {"name": "a", "image": "trial", "env": [{"name": "VERSION", "value": version}]}
        pod: dict[str, object] = {"containers": [container]}
        if not starts:
            pod["nodeSelector"] = {"no": "node"}
        template = {"metadata": {"labels": labels}, "spec": pod}
        annotations = {"pulumi.com/skipAwait": json.dumps(skip_await)}
        fields = {
            "metadata": {"name": "trial", "namespace": "default", "annotations": annotations},
            "spec": {
                "selector": {"matchLabels": labels},
                "template": template,
                "minReadySeconds": 2,
            },
        }
        (self.folder / "deployment.json").write_text(json.dumps(fields))

    def start(self, *words: str) -> subprocess.Popen[str]:
        return subprocess.Popen(
            ["pulumi", *words], cwd=self.folder, env=self.variables, text=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        )  # fmt: skip

    def run(self, *words: str, succeeds: bool = True) -> str:
        with self.start(*words) as process:
            text, _ = process.communicate()
        assert (process.returncode == 0) == succeeds, text
        return text

    def live(self) -> Any:
        return self.cluster.find(Deployment, "trial", "default")

    def recorded(self) -> Any:
        resources = json.loads(self.run("stack", "export", "--show-secrets"))["deployment"][
            "resources"
        ]
        return next(entry for entry in resources if entry["type"].endswith(":Deployment"))


@pytest.fixture(scope="module", params=["official", "imitation"])
def project(
    request: pytest.FixtureRequest, kubeconfig: str, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Project]:
    """Provide a shared project. Each test continues from the previous test's state."""
    home = Home(tmp_path_factory.mktemp("plugin"))
    variables = os.environ | environment(home.root, home.programs)
    variables["PULUMI_HOME"] = str(home.pulumi)
    pulumi.install(home)
    pulumi.install_plugins(home, variables, build=True)
    fake, port = start("kubernetes")
    if request.param == "imitation":
        variables["PULUMI_DEBUG_PROVIDERS"] = f"kubernetes:{port}"
    project = Project(home.root, kubeconfig, variables)
    project.run("stack", "init", "test")
    project.declare("first")
    project.run(*UP)
    yield project
    project.cluster.delete(Deployment, "trial", "default")
    fake.stop()


def test_a_new_deployment_is_awaited_and_its_outputs_have_its_inputs(project: Project) -> None:
    outputs = project.recorded()["outputs"]
    assert outputs["status"]["readyReplicas"] == 1
    assert "first" in json.dumps(outputs["__inputs"])


def test_a_diff_shows_only_what_changes(project: Project) -> None:
    project.declare("second")
    diff = project.run("preview", "--diff")
    assert '"first" => "second"' in diff
    assert "selector" not in diff
    assert "image" not in diff


def test_a_rolling_update_is_awaited_and_ctrl_c_records_nothing_of_it(project: Project) -> None:
    project.declare("interrupted", starts=False)
    with project.start(*UP) as process:
        while "interrupted" not in str(project.live().spec):
            assert process.poll() is None
            time.sleep(0.1)
        time.sleep(2)
        process.send_signal(signal.SIGINT)
        text, _ = process.communicate()
    assert process.returncode, text
    assert "interrupted" not in json.dumps(project.recorded()["inputs"]), text


def test_skip_await_succeeds_although_no_pod_starts(project: Project) -> None:
    project.declare("skipped", starts=False, skip_await=True)
    project.run(*UP)
    assert "skipped" in json.dumps(project.recorded()["inputs"])


def test_a_replacement_adopts_the_object_and_then_deletes_it(project: Project) -> None:
    project.run(*UP, "--replace", "**::trial")
    assert not wait_until(lambda: ["it exists"] if project.live() else [], 60)


def test_an_update_of_a_missing_object_fails_already_in_the_preview(project: Project) -> None:
    project.declare("missing")
    assert "not found" in project.run("preview", succeeds=False)
    assert "not found" in project.run(*UP, succeeds=False)
    assert project.live() is None
