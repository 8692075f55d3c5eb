"""The registry and the builder of one home. Their files are in <home>/registry."""

import os
import shutil
import subprocess
import threading
from functools import cached_property

from rehearsal.cluster.processes import Supervised
from rehearsal.home import Home
from rehearsal.registry import base, buildkit, gitea
from rehearsal.registry.buildkit import BuildKit
from rehearsal.tools import system


class Forge:
    """Gitea on 127.0.0.1:<port>, and buildkitd."""

    def __init__(self, home: Home, port: int) -> None:
        self.server = f"127.0.0.1:{port}"
        self.builder = BuildKit(home.registry)
        self._home, self._port = home, port
        self._running: dict[str, Supervised] = {}
        self._starting = threading.Lock()

    def start(self) -> None:
        """Returns when both answer."""
        folder, logs = self._home.registry, self._home.logs
        with self._starting:
            if "gitea" not in self._running:
                self._running["gitea"] = gitea.start(
                    folder / "gitea", self._port, logs / "gitea.log"
                )
            if "buildkitd" not in self._running:
                self._running["buildkitd"] = self.builder.start(logs / "buildkitd.log")

    def stop(self) -> None:
        """Images, tokens and layers stay."""
        while self._running:
            self._running.popitem()[1].stop()
        shutil.rmtree(buildkit.socket_of(self._home.registry).parent, ignore_errors=True)

    @cached_property
    def build_args(self) -> dict[str, str]:
        """The base images of the sample's Dockerfile. Makes those that are missing."""
        base.make_node_images(self.builder, self._home)
        image = base.go_image(self.builder, self.server, self._home.registry / "scratch")
        return {"GO_IMAGE": image, "RUNTIME_IMAGE": "scratch"}


def why_not() -> str:
    """Why this machine can have no registry and no containers, and what fixes it; empty when it
    can."""
    if os.geteuid() != 0:
        return (
            "images are built and run in containers here, which needs root\n"
            "  fix: sudo make rehearse IMAGES=1; or rehearse without images"
        )
    if absent := system.missing(["images"]):
        return (
            "what builds images and runs containers is not installed here\n"
            f"  fix: apt-get install -y --no-install-recommends {' '.join(absent)}"
        )
    if subprocess.run([*buildkit.APART, "true"], capture_output=True, check=False).returncode:
        return (
            "images are built and run in containers here, and this root may not mount\n"
            "  fix: run on the machine itself, or in a container started with --privileged"
        )
    return ""
