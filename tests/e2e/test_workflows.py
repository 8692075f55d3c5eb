"""End-to-end tests of the CI workflows that have access to production's secrets."""

from __future__ import annotations

import os
import platform
import re
import shutil
import subprocess
import tarfile
from collections.abc import Iterator
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Final

import pytest

from rehearsal.environment import variables
from rehearsal.home import Home
from tests.support.operator import STACK_FILE, Operator
from tests.support.workflow_runner import Runner

pytestmark = [pytest.mark.cluster, pytest.mark.long]

SECRETS: Final = ("PULUMI_BACKEND_URL", "PULUMI_CONFIG_PASSPHRASE")


def git(folder: Path, *words: str) -> str:
    who = ("-c", "user.name=me", "-c", "user.email=me@localhost")
    done = subprocess.run(
        ["git", *who, *words], cwd=folder, stdout=subprocess.PIPE, text=True, check=True
    )
    return done.stdout.strip()


def commit(app: Path) -> str:
    """Add an empty commit to the application, and return its short hash."""
    git(app, "commit", "--quiet", "--allow-empty", "--message=another")
    return git(app, "rev-parse", "--short=7", "HEAD")


@dataclass(frozen=True)
class Gitea:
    """A simulated Gitea repository with CI.

    `mine` is the operator's clone, `runner` is the repository's dedicated runner, and `pulumi` is
    the Pulumi archive that a job downloads.
    """

    mine: Path
    runner: Runner
    secrets: dict[str, str]
    pulumi: Path

    def push(self, message: str) -> None:
        git(self.mine, "commit", "--quiet", "--all", "--allow-empty", f"--message={message}")
        git(self.mine, "push", "--quiet", "origin", "main")

    def checkout(self, folder: Path) -> Path:
        """Create a shallow clone, as actions/checkout does."""
        origin = f"file://{self.mine.parent}/origin"
        git(self.mine, "clone", "--quiet", "--depth=1", origin, str(folder))
        return folder


@pytest.fixture
def gitea(operator: Operator, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Gitea]:
    folder, home = tmp_path_factory.mktemp("gitea"), Home(operator.home)
    rehearsal_environment = variables(home)
    secrets = {name: rehearsal_environment.pop(name) for name in SECRETS}
    programs = folder / "programs"
    programs.mkdir()
    for name in ("kubectl", "docker", "trivy", "restic"):
        (programs / name).symlink_to(str(shutil.which(name, path=rehearsal_environment["PATH"])))
    # A real runner downloads the official plugins. This one finds them on its PATH.
    plugins = {file.name: file for file in home.pulumi.glob("plugins/*/pulumi-resource-*")}
    for name, plugin in plugins.items():
        (programs / name).symlink_to(plugin)
    machine = {"aarch64": "arm64"}.get(platform.machine(), "x64")
    pulumi = folder / f"pulumi-v9.9.9-linux-{machine}.tar.gz"
    (programs / "curl").write_text(
        f'#!/bin/sh\ncase "$2" in */{pulumi.name}) exec cp {pulumi} . ;; esac\n'
        f'exec {shutil.which("curl")} "$@"\n'
    )
    (programs / "curl").chmod(0o755)
    own = {"PATH": f"{programs}:{os.environ['PATH']}"}
    vendors = {
        name: rehearsal_environment[name]
        for name in rehearsal_environment
        if name not in ("PULUMI_HOME", "PULUMI_STACK")
    }
    runner = Runner(folder / "runner", {**operator.environment, **vendors, **own})

    # Patch the action: Pulumi's release may be unreachable, and this stack is not named prod.
    mine = folder / "mine"
    shutil.copytree(operator.checkout, mine, ignore=shutil.ignore_patterns(".venv"))
    setup = mine / ".gitea/actions/setup"
    with tarfile.open(pulumi, "w", dereference=True) as tar:
        for file in home.programs.glob("pulumi*"):
            tar.add(file, f"pulumi/{file.name}")
    checksum = sha256(pulumi.read_bytes()).hexdigest()
    (setup / "pulumi.sha256").write_text(f"{checksum}  {pulumi.name}\n")
    action = (setup / "action.yaml").read_text()
    assert action.count("PULUMI_STACK=prod") == 1
    (setup / "action.yaml").write_text(action.replace("STACK=prod", "STACK=rehearsal"))
    git(mine, "init", "--quiet", "--initial-branch=main")
    git(mine, "add", "--all")
    git(mine, "commit", "--quiet", "--message=first")
    git(folder, "clone", "--quiet", "--bare", "mine", "origin")
    git(mine, "remote", "add", "origin", f"{folder}/origin")
    yield Gitea(mine, runner, secrets, pulumi)
    shutil.rmtree(folder)


def test_a_job_rejects_a_tampered_pulumi_download(gitea: Gitea, tmp_path: Path) -> None:
    """A tampered Pulumi would receive the passphrase and the state bucket's credentials."""
    gitea.pulumi.write_text("changed on its way")
    with pytest.raises(AssertionError, match=f"{gitea.pulumi.name}: FAILED"):
        gitea.runner.start("push", gitea.checkout(tmp_path / "push"), **gitea.secrets)


def test_push_previews_and_the_manual_workflow_deploys(
    operator: Operator, gitea: Gitea, tmp_path: Path
) -> None:
    app = operator.home / "app"
    second, third = commit(app), commit(app)
    secrets = {**gitea.secrets, "APPLICATION": str(app)}
    state = Home(operator.home).state / ".pulumi/stacks/honeydue/rehearsal.json"
    before = state.read_bytes()
    settings = gitea.mine / STACK_FILE
    settings.write_text(re.sub("(?<=honeydue:release: ).*", f'"{second}"', settings.read_text()))
    gitea.push("another release")
    shown = gitea.runner.start("push", gitea.checkout(tmp_path / "push"), **secrets)
    gitea.pulumi.unlink()  # later jobs need no other download
    assert second in shown
    assert "Nothing was changed" in shown
    assert "\x1b[2K" not in shown, "a line is drawn again and again"
    assert state.read_bytes() == before

    checkout = gitea.checkout(tmp_path / "button")
    gitea.push("main has moved")
    gitea.runner.start("workflow_dispatch", checkout, f"--input=commit={third}", **secrets)
    git(gitea.mine, "pull", "--quiet", "origin", "main")
    subjects = git(gitea.mine, "log", "--format=%s", "-2").splitlines()
    assert subjects == [f"Production runs {third}", "main has moved"]
    shutil.copy(settings, operator.checkout)
    assert operator.changes() == {}
