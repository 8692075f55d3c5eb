"""A machine that runs workflows as Gitea's runner does. That one is made from act, which runs here
without Docker and without a network. A job's checkout is a copy of the folder that it is given."""

from __future__ import annotations

import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from rehearsal.tools import cache
from rehearsal.tools.binaries import WORKFLOWS


@dataclass(frozen=True)
class Runner:
    """`folder`: what it keeps. `environment`: of the machine, as each job finds it."""

    folder: Path
    environment: Mapping[str, str]

    def start(self, event: str, checkout: Path, *options: str, **secrets: str) -> str:
        """Runs every workflow that the event starts, to its end. What they print."""
        cache.make(WORKFLOWS)
        command = [str(WORKFLOWS.bin / "act"), event, *options]
        command += ["--workflows=.gitea/workflows", "--no-cache-server"]
        command += ["--platform=ubuntu-latest=-self-hosted"]
        command += ["--platform=honeydue-production=-self-hosted"]
        command += [f"--action-cache-path={self.folder}"]
        command += [f"--secret={name}={value}" for name, value in secrets.items()]
        done = subprocess.run(
            command, cwd=checkout, env={**self.environment, "HOME": str(self.folder)},
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
        )  # fmt: skip
        assert done.returncode == 0, done.stdout
        return done.stdout
