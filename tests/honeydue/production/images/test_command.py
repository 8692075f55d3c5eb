"""Test the command that `Images` declares, by running it in a shell as the provider does."""

from __future__ import annotations

import fcntl
import json
import subprocess
from typing import Any, Final

import pulumi
import pytest

from honeydue.config.models.images import Digests
from honeydue.config.models.settings import Settings
from honeydue.ops.rebuild.images import build_missing
from honeydue.production.images.images import Images, ImagesArgs
from honeydue.production.images.request import REQUEST
from rehearsal.home import REPOSITORY
from rehearsal.plugins.command import Command
from rehearsal.plugins.provider import ProviderError, Step
from tests.support import sample
from tests.support.provider_outputs import vendor
from tests.support.recording import Recorded, record
from tests.support.workspace import Workspace


@pytest.fixture
def settings(workspace: Workspace) -> Settings:
    return sample.settings(
        sample.config("release", workspace.release),
        sample.config("app.path", str(workspace.app)),
    )


def declare(settings: Settings, known: Digests, **options: Any) -> Recorded:
    args = ImagesArgs(settings=settings, known=known, **options)
    return record(lambda: Images("release", args, pulumi.ResourceOptions()), outputs=vendor).one(
        "Command"
    )


def run(workspace: Workspace, command: Recorded) -> subprocess.CompletedProcess[str]:
    workspace.prepare()
    shell = ["/bin/sh", "-c", command.inputs["create"]]
    return subprocess.run(
        shell,
        cwd=REPOSITORY,
        env=workspace.environment | {REQUEST: command.inputs["environment"][REQUEST]},
        capture_output=True,
        text=True,
        check=False,
    )


def lost(settings: Settings) -> dict[str, str]:
    """Return a digest for each image, which the registry does not have."""
    return {source.key(name): f"sha256:{'0' * 64}" for name, source in settings.builds.items()}


def test_an_unknown_image_is_an_error_if_it_may_not_be_built(
    workspace: Workspace, settings: Settings
) -> None:
    known = lost(settings)
    known.popitem()
    assert (
        "does not build images" in run(workspace, declare(settings, known, may_build=False)).stderr
    )
    assert workspace.calls == []


def test_lost_images_are_built_even_if_an_optional_scan_fails(
    workspace: Workspace, settings: Settings
) -> None:
    workspace.vulnerabilities = [("api", "CVE-2026-1", "5.9.0")]
    done = run(workspace, declare(settings, lost(settings), scan="advisory"))
    assert json.loads(done.stdout)["pushed"] == list(settings.builds)


def test_a_vulnerability_does_not_stop_the_build_in_ops_rebuild(
    workspace: Workspace, settings: Settings, monkeypatch: pytest.MonkeyPatch
) -> None:
    workspace.vulnerabilities = [("api", "CVE-2026-1", "5.9.0")]
    workspace.prepare()
    monkeypatch.setattr("tempfile.tempdir", str(workspace.folder))
    monkeypatch.setenv("BUILDX_BUILDER", "test")
    for name, value in workspace.environment.items():
        monkeypatch.setenv(name, value)
    assert len(build_missing(settings, {}, REPOSITORY, "advisory").digests) == len(settings.builds)


@pytest.mark.parametrize(("deployed", "exit_code"), [(["SECRET_KEY"], 0), ([], 1)])
def test_an_unmounted_secret_is_refused_unless_the_deployed_release_lists_it(
    workspace: Workspace, deployed: list[str], exit_code: int
) -> None:
    settings = sample.settings(
        sample.config("release", workspace.release),
        sample.config("app.path", str(workspace.app)),
        sample.config("services.admin.build.secrets", ["SECRET_KEY"]),
    )
    workspace.environment["BUILD_SECRET_SECRET_KEY"] = "canary"
    release = {"honeydue:services": {"admin": {"build": {"secrets": deployed}}}}
    done = run(workspace, declare(settings, {}, deployed_settings=release))
    assert done.returncode == exit_code
    assert "SECRET_KEY of honeydue:services.admin.build.secrets" in done.stdout + done.stderr


PAUSING_DOCKER: Final = """#!/bin/sh
# A build pauses in a step. Like buildx, it then reports that step, and only after that it pushes.
if [ "$2" = build ]; then
  exec 9> ~/building && flock --shared 9 && touch ~/paused
  until [ -e ~/resume ]; do sleep 0.05; done
  echo '#5 DONE 60.0s' >&2
fi
exec ~/fast/docker "$@"
"""


def test_a_build_pushes_nothing_after_ctrl_c(workspace: Workspace, settings: Settings) -> None:
    folder, command = workspace.folder, declare(settings, {})
    (folder / "fast").mkdir()
    (folder / "bin/docker").rename(folder / "fast/docker")
    (folder / "bin/docker").write_text(PAUSING_DOCKER)
    (folder / "bin/docker").chmod(0o755)
    workspace.prepare()
    was_killed = False

    def is_cancelled() -> bool:
        """Cancel during the pause. The provider asks again if the build has survived its kill."""
        nonlocal was_killed
        if was_killed:
            (folder / "resume").touch()
        was_killed = (folder / "paused").exists()
        return was_killed

    environment = {REQUEST: command.inputs["environment"][REQUEST]}
    step = Step(
        type=command.type, urn=command.urn, id="", old={}, outputs={},
        new={"create": command.inputs["create"], "environment": environment},
        is_preview=False, timeout=None,
        cancelled=is_cancelled, environment=lambda: workspace.environment,
    )  # fmt: skip
    with pytest.raises(ProviderError, match="signal: killed"):
        Command().create(None, step)

    (folder / "resume").touch()
    with (folder / "building").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # Wait until no buildx is left.
    assert [call for call in workspace.calls if "push=true" in call] == []


def test_the_command_that_pulumis_error_quotes_is_short(settings: Settings) -> None:
    assert declare(settings, {}).inputs["create"].endswith(" -m honeydue.production.images.build")


def test_the_build_of_another_repository_does_not_start_after_a_failed_one() -> None:
    args = ImagesArgs(settings=sample.settings(sample.GROWN), known={})
    first, second = record(
        lambda: Images("release", args, pulumi.ResourceOptions()), outputs=vendor
    ).all("Command")
    assert first.urn in second.depends_on


def test_only_ignored_inputs_depend_on_the_operation(settings: Settings) -> None:
    deploy = declare(settings, {})
    restore = declare(settings, lost(settings), may_build=False, scan="skipped", unscanned=["a"])
    for name in (deploy.inputs | restore.inputs).keys() - deploy.ignore_changes:
        assert deploy.inputs[name] == restore.inputs[name]


def test_a_rollback_stores_the_scripts_result_without_the_script_or_the_registry(
    workspace: Workspace, settings: Settings
) -> None:
    built = workspace.images()
    known = {
        source.key(name): built[name].partition("@")[2] for name, source in settings.builds.items()
    }
    expected = json.loads(run(workspace, declare(settings, known)).stdout)
    workspace.environment.clear()  # The script would fail without the registry's credentials.
    done = run(workspace, declare(settings, known, may_build=False))
    assert (done.returncode, done.stderr) == (0, "")
    assert json.loads(done.stdout) == expected
    assert expected["images"] == built
