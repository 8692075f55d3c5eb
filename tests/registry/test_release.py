"""A release with Pulumi's own engine: when Docker is needed, and when not."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pulumi
import pulumi_command as command
import pytest
from pulumi import automation

from honeydue.images import release
from honeydue.images.release import Release
from rehearsal.plugins.server import start
from tests.ops.conftest import programs
from tests.program.test_build import World, world
from tests.settings import sample

__all__ = ["programs", "world"]

NOTHING: Final = "tcp://127.0.0.1:9"
ROOT: Final = Path(__file__).resolve().parents[2]


@pytest.fixture
def stack(
    world: World, programs: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[automation.Stack]:
    """Of a program that has a release alone."""

    def program() -> None:
        settings = sample.settings(
            sample.config("release", world.release), sample.config("app.path", str(world.app))
        )
        options = pulumi.ResourceOptions(providers=[command.Provider("command")])
        images = Release("release", settings, options).images
        pulumi.export("images", images)

    (tmp_path / "state").mkdir()
    variables = {
        "PATH": f"{world.folder / 'bin'}:{programs}:{world.environment['PATH']}",
        "PULUMI_BACKEND_URL": f"file://{tmp_path / 'state'}",
        "PULUMI_CONFIG_PASSPHRASE": "test",
        "PULUMI_DISABLE_AUTOMATIC_PLUGIN_ACQUISITION": "true",
        "PULUMI_HOME": str(tmp_path / "home"),
        "PULUMI_SKIP_UPDATE_CHECK": "true",
        "PYTHONPATH": str(ROOT),
    }
    for name, value in {**world.environment, **variables}.items():
        monkeypatch.setenv(name, value)
    (world.folder / "fails.json").write_text("{}")
    (docker, docker_port), (commands, command_port) = start("docker"), start("command")
    monkeypatch.setenv("PULUMI_DEBUG_PROVIDERS", f"docker:{docker_port},command:{command_port}")
    made = automation.create_or_select_stack("test", "honeydue", program)
    login = json.dumps(sample.CONFIG["docker:registryAuth"])
    made.set_config("docker:registryAuth", automation.ConfigValue(login, secret=True))
    yield made
    docker.stop()
    commands.stop()


def daemon(world: World) -> str:
    """The registry's stand-in is one, too."""
    return world.environment["HONEYDUE_REGISTRY"].replace("http", "tcp")


def test_only_the_run_that_builds_a_release_needs_docker(
    stack: automation.Stack, world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DOCKER_HOST", NOTHING)
    stack.preview()
    with pytest.raises(automation.CommandError, match="failed to connect to any docker daemon"):
        stack.up()
    monkeypatch.setenv("DOCKER_HOST", daemon(world))
    world.release = world.commit("new")
    images = stack.up().outputs["images"].value
    assert images.keys() == {"api", "worker", "admin"}
    monkeypatch.delenv("DOCKER_HOST")
    monkeypatch.setattr(release, "SOCKETS", ())
    world.release = world.commit("built by another machine")
    stack.up()
    monkeypatch.setenv("DOCKER_HOST", NOTHING)
    (world.folder / "bin/docker").unlink()
    assert set(stack.preview().change_summary) == {"same"}
    assert set(stack.up().summary.resource_changes or ()) == {"same"}
    stack.refresh()


def test_a_release_stops_when_somebody_else_pushes_under_its_tag(
    stack: automation.Stack, world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DOCKER_HOST", daemon(world))
    trivy = world.folder / "bin/trivy"
    tag = world.folder / f"registry/honeydue-admin/{world.release}"
    trivy.write_text(f"#!/bin/sh\nprintf sha256:another >{tag}\n")
    with pytest.raises(automation.CommandError, match="the registry now has sha256:another there"):
        stack.up()
