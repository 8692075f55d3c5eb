"""A small production for `ops`: a real Pulumi stack in a folder, whose program has no plugins.

Its Deployments are components of that type, so that `up` takes two seconds. A release in
`unhealthy` rolls out, and its URL answers 503; the release `nobuild` cannot be built. While there
is a file `hold`, `up` writes the file `begun` and waits.
"""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from werkzeug.wrappers import Response

from ops.pulumi.stack import Stack
from rehearsal.clouds.http import Listener
from tests.program.fake_cluster import FakeCluster

PROJECT = f"name: honeydue\nruntime: {{name: python, options: {{virtualenv: {sys.prefix}}}}}\n"
PROGRAM = """
import json
import time
from pathlib import Path
import pulumi

settings = pulumi.Config("honeydue")
release = settings.require("release")
environment = settings.require_object("environment")


class Deployment(pulumi.ComponentResource):
    def __init__(self, name, **props):
        super().__init__("kubernetes:apps/v1:Deployment", name, props)


if not pulumi.runtime.is_dry_run():
    while Path("hold").exists():
        Path("begun").touch()
        time.sleep(0.1)
    if release == "nobuild":
        raise pulumi.RunError("the build failed")
    Path("running").write_text(release)
    Path("environment").write_text(json.dumps(environment))
pods = {"metadata": {"name": "api"}, "spec": {"replicas": 3}}
Deployment("api", release=release, environment=environment, **pods)
pulumi.export("urls", {"api": Path("url").read_text()})
pulumi.export("adminKubeconfig", "see tests/ops/conftest.py")
pulumi.export("nodes", ["honeydue-1"])
pulumi.export("release", release)
pulumi.export("images", {"api": f"registry/api@sha256:{release}"})
"""

SETTINGS = """\
# ours
config:
  honeydue:release: aaaaaaa
  honeydue:services:
    api: { build: { target: api }, primary: true, port: 8000 }
  honeydue:environment:
    EMAIL_PORT: "587" # the usual one
"""


class Production:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.unhealthy: set[str] = set()
        self.hiccups = 0  # so many answers are errors, whatever runs
        files = {
            "Pulumi.yaml": PROJECT,
            "Pulumi.test.yaml": SETTINGS,
            "__main__.py": PROGRAM,
            "running": "aaaaaaa",
        }
        for name, text in files.items():
            (folder / name).write_text(text)
        (folder / "bin").mkdir(exist_ok=True)
        self.cluster = FakeCluster(listed={})
        self.cluster.servers = {"honeydue-1": "https://127.0.0.1:6443"}

    @property
    def stack(self) -> Stack:
        return Stack.open("test", self.folder)

    @property
    def state(self) -> Path:
        """Pulumi's own file."""
        return self.folder / "state/.pulumi/stacks/honeydue/test.json"

    @property
    def running(self) -> str:
        return (self.folder / "running").read_text()

    @property
    def port(self) -> str:
        """EMAIL_PORT, as it runs."""
        return str(json.loads((self.folder / "environment").read_text())["EMAIL_PORT"])

    @property
    def settings(self) -> str:
        """The operator's own file."""
        return (self.folder / "Pulumi.test.yaml").read_text()

    def edit(self, port: str) -> None:
        """The operator changes EMAIL_PORT."""
        text = re.sub("(?<=EMAIL_PORT: ).*", f'"{port}"', self.settings)
        (self.folder / "Pulumi.test.yaml").write_text(text)

    @property
    def release(self) -> str:
        """What the settings name."""
        return str(self.stack.config()["honeydue:release"])

    def objects(self, *objects: Any) -> None:
        """Puts them into the cluster."""
        for item in objects:
            kind, name = item["kind"], item["metadata"]["name"]
            if kind == "Node":
                self.cluster.listed[name] = item
            elif kind == "Pod":
                self.cluster.pods.append(item)
            else:
                self.cluster.others[f"{kind.lower()}s/{name}"] = item

    def maintain(self, command: str, minutes: float = 0, **steps: str) -> None:
        """`ops nodes` has begun so many minutes ago, and has not ended."""
        began = datetime.now(UTC) - timedelta(minutes=minutes)
        plan = {
            "metadata": {"creationTimestamp": began.isoformat()},
            "data": {"verb": command, **steps},
        }
        self.cluster.others["configmaps/node-maintenance"] = plan

    @contextmanager
    def serving(self, port: int = 0) -> Iterator[int]:
        """Answers at the public URL, on this port or on any free one."""

        def answer(environ: Any, start: Any) -> Any:
            self.hiccups -= 1
            is_unhealthy = self.hiccups >= 0 or self.running in self.unhealthy
            return Response(status=503 if is_unhealthy else 200)(environ, start)

        listener = Listener(answer, port=port).start()
        (self.folder / "url").write_text(listener.url)
        yield listener.port
        listener.stop()


def environment(folder: Path, programs: Path) -> dict[str, str]:
    (folder / "state").mkdir(exist_ok=True)
    return {
        "PATH": os.pathsep.join([str(folder / "bin"), str(programs), os.environ["PATH"]]),
        "PULUMI_HOME": str(folder / "home"),
        "PULUMI_BACKEND_URL": f"file://{folder / 'state'}",
        "PULUMI_CONFIG_PASSPHRASE": "test",
        "PULUMI_SKIP_UPDATE_CHECK": "true",
        "XDG_STATE_HOME": str(folder / "machine"),
    }
