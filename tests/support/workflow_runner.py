"""Run workflows with act, on which Gitea's runner is based.

It needs neither Docker nor a network. Each job checks out a copy of the given directory.
"""

from __future__ import annotations

import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from rehearsal.tools import cache
from rehearsal.tools.binaries import WORKFLOWS


@dataclass(frozen=True)
class Runner:
    """A runner that stores its data in `folder` and passes `environment` to each job."""

    folder: Path
    environment: Mapping[str, str]

    def start(self, event: str, checkout: Path, *options: str, **secrets: str) -> str:
        """Run every workflow that the event triggers, and return the output."""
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
