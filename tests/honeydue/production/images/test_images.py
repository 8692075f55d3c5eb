"""Test which releases require Docker, using the real Pulumi engine."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pulumi
import pulumi_command as command
import pytest
from pulumi import automation

from honeydue.production.images.images import Images, ImagesArgs
from rehearsal.home import REPOSITORY
from rehearsal.plugins.server import start
from tests.support import sample
from tests.support.workspace import Workspace

pytestmark = pytest.mark.gate


NOTHING: Final = "tcp://127.0.0.1:9"


@pytest.fixture
def stack(
    workspace: Workspace, programs: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[automation.Stack]:
    """Create a stack whose program only builds a release."""

    def program() -> None:
        settings = sample.settings(
            sample.config("release", workspace.release),
            sample.config("app.path", str(workspace.app)),
        )
        options = pulumi.ResourceOptions(providers=[command.Provider("command")])
        images = Images("release", ImagesArgs(settings=settings, known={}), options)
        pulumi.export("images", images.images)

    (tmp_path / "state").mkdir()
    variables = {
        "PATH": f"{workspace.folder / 'bin'}:{programs}:{workspace.environment['PATH']}",
        "PULUMI_BACKEND_URL": f"file://{tmp_path / 'state'}",
        "PULUMI_CONFIG_PASSPHRASE": "test",
        "PULUMI_HOME": str(tmp_path / "home"),
        "PYTHONPATH": str(REPOSITORY),
    }
    for name, value in {**workspace.environment, **variables}.items():
        monkeypatch.setenv(name, value)
    workspace.prepare()
    (docker, docker_port), (commands, command_port) = start("docker"), start("command")
    monkeypatch.setenv("PULUMI_DEBUG_PROVIDERS", f"docker:{docker_port},command:{command_port}")
    stack = automation.create_or_select_stack("test", "honeydue", program)
    credentials = json.dumps(sample.CONFIG["docker:registryAuth"])
    stack.set_config("docker:registryAuth", automation.ConfigValue(credentials, secret=True))
    yield stack
    docker.stop()
    commands.stop()


def daemon(workspace: Workspace) -> str:
    """Return the address of the fake registry, which also acts as a Docker daemon."""
    return workspace.environment["HONEYDUE_REGISTRY"].replace("http", "tcp")


def test_only_the_run_that_builds_a_release_needs_docker(
    stack: automation.Stack, workspace: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DOCKER_HOST", NOTHING)
    stack.preview()
    with pytest.raises(automation.CommandError, match="failed to connect to any docker daemon"):
        stack.up()
    monkeypatch.setenv("DOCKER_HOST", daemon(workspace))
    workspace.release = workspace.commit("new")
    images = stack.up().outputs["images"].value
    assert images.keys() == {"api", "worker", "admin"}
    monkeypatch.delenv("DOCKER_HOST")
    monkeypatch.setattr("honeydue.production.images.images.SOCKETS", ())
    workspace.release = workspace.commit("built by another machine")
    stack.up()
    monkeypatch.setenv("DOCKER_HOST", NOTHING)
    (workspace.folder / "bin/docker").unlink()
    assert set(stack.preview().change_summary) == {"same"}
    assert set(stack.up().summary.resource_changes or ()) == {"same"}
    stack.refresh()


def test_a_release_stops_when_somebody_else_pushes_under_its_tag(
    stack: automation.Stack, workspace: Workspace, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DOCKER_HOST", daemon(workspace))
    trivy = workspace.folder / "bin/trivy"
    tag = workspace.folder / f"registry/honeydue-admin/{workspace.release}"
    trivy.write_text(f"#!/bin/sh\nprintf sha256:another >{tag}\n")
    with pytest.raises(automation.CommandError, match="but now points to sha256:another:"):
        stack.up()
