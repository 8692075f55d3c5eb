"""A minimal production for `ops` tests: a real local Pulumi stack without providers.

The URL of a release listed in `unhealthy` returns 503.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from werkzeug.wrappers import Response

from ops.pulumi.stack import Stack
from rehearsal.clouds.http import Listener
from rehearsal.serve import GO_RUNTIME
from tests.support.fake_cluster import FakeCluster

PROJECT = f"name: honeydue\nruntime: {{name: python, options: {{virtualenv: {sys.prefix}}}}}\n"
PROGRAM = """
import pulumi

pulumi.export("adminKubeconfig", "see tests/ops/conftest.py")
pulumi.export("nodes", ["honeydue-1"])
pulumi.export("release", pulumi.Config("honeydue").require("release"))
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
        self.transient_failures = 0  # number of requests that will fail regardless of the release
        files = {
            "Pulumi.yaml": PROJECT,
            "Pulumi.test.yaml": SETTINGS,
            "__main__.py": PROGRAM,
        }
        for name, text in files.items():
            (folder / name).write_text(text)
        (folder / "bin").mkdir(exist_ok=True)
        self.cluster = FakeCluster(listed={})
        self.cluster.servers.clear()
        self.cluster.servers["honeydue-1"] = "https://127.0.0.1:6443"

    @property
    def stack(self) -> Stack:
        return Stack.open("test", self.folder)

    @property
    def state(self) -> Path:
        """Locate Pulumi's state file."""
        return self.folder / "state/.pulumi/stacks/honeydue/test.json"

    @property
    def release(self) -> str:
        """Return the release specified in the settings."""
        return str(self.stack.settings.written()["honeydue:release"])

    def objects(self, *objects: Any) -> None:
        """Add the objects to the cluster."""
        for item in objects:
            kind, name = item["kind"], item["metadata"]["name"]
            if kind == "Node":
                self.cluster.listed[name] = item
            elif kind == "Pod":
                self.cluster.pods.append(item)
            else:
                self.cluster.others[f"{kind.lower()}s/{name}"] = item

    @contextmanager
    def serving(self, port: int = 0) -> Iterator[int]:
        """Serve the public URL on the given port, or on a free one."""

        def respond(environ: Any, start: Any) -> Any:
            self.transient_failures -= 1
            is_unhealthy = self.transient_failures >= 0 or self.release in self.unhealthy
            return Response(status=503 if is_unhealthy else 200)(environ, start)

        listener = Listener(respond, port=port).start()
        yield listener.port
        listener.stop()


def environment(folder: Path, programs: Path) -> dict[str, str]:
    (folder / "state").mkdir(exist_ok=True)
    return {
        "PATH": os.pathsep.join([str(folder / "bin"), str(programs), os.environ["PATH"]]),
        "PULUMI_HOME": str(folder / "home"),
        "PULUMI_BACKEND_URL": f"file://{folder / 'state'}",
        "PULUMI_CONFIG_PASSPHRASE": "test",
        "XDG_STATE_HOME": str(folder / "machine"),
        **GO_RUNTIME,
    }
