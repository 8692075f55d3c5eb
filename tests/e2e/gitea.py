"""A simulated Gitea repository whose workflows deploy to a rehearsal."""

from __future__ import annotations

import os
import platform
import shutil
import subprocess
import tarfile
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Final

from rehearsal.environment import variables
from rehearsal.home import Home
from tests.support.operator import Operator
from tests.support.workflow_runner import Runner

SECRETS: Final = ("PULUMI_BACKEND_URL", "PULUMI_CONFIG_PASSPHRASE")


def git(folder: Path, *words: str) -> str:
    who = ("-c", "user.name=me", "-c", "user.email=me@localhost")
    done = subprocess.run(
        ["git", *who, *words], cwd=folder, stdout=subprocess.PIPE, text=True, check=True
    )
    return done.stdout.strip()


@dataclass(frozen=True)
class Gitea:
    """`mine` is the operator's clone, and `runner` is the repository's dedicated runner."""

    mine: Path
    runner: Runner
    secrets: dict[str, str]

    def push(self, message: str) -> None:
        git(self.mine, "commit", "--quiet", "--all", "--allow-empty", f"--message={message}")
        git(self.mine, "push", "--quiet", "origin", "main")

    def checkout(self, folder: Path) -> Path:
        """Create a shallow clone, as actions/checkout does."""
        origin = f"file://{self.mine.parent}/origin"
        git(self.mine, "clone", "--quiet", "--depth=1", origin, str(folder))
        return folder


def push_to_gitea(operator: Operator, folder: Path) -> Gitea:
    """Push the operator's checkout to a new repository, and register a runner for it."""
    home = Home(operator.home)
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
    return Gitea(mine, runner, secrets)
