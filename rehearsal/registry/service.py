"""Starts and stops the local image registry and builder. Their files are in <home>/registry."""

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
    """Runs the local image registry (Gitea, on 127.0.0.1:<port>) and image builder (buildkitd)."""

    def __init__(self, home: Home, port: int) -> None:
        self.server = f"127.0.0.1:{port}"
        self.builder = BuildKit(home.registry)
        self._home, self._port = home, port
        self._running: dict[str, Supervised] = {}
        self._starting = threading.Lock()

    def start(self) -> None:
        """Start Gitea and buildkitd, and wait until both are ready."""
        folder, logs = self._home.registry, self._home.logs
        with self._starting:
            if "gitea" not in self._running:
                self._running["gitea"] = gitea.start(
                    folder / "gitea", self._port, logs / "gitea.log"
                )
            if "buildkitd" not in self._running:
                self._running["buildkitd"] = self.builder.start(logs / "buildkitd.log")

    def stop(self) -> None:
        """Stop Gitea and buildkitd, keeping images, tokens and layers."""
        while self._running:
            self._running.popitem()[1].stop()
        shutil.rmtree(buildkit.socket_of(self._home.registry).parent, ignore_errors=True)

    @cached_property
    def build_args(self) -> dict[str, str]:
        """The Docker build arguments that make the sample application use local base images.

        The first access builds any of those images that are missing.
        """
        base.make_node_images(self.builder, self._home)
        image = base.go_image(self.builder, self.server, self._home.registry / "scratch")
        return {"GO_IMAGE": image, "RUNTIME_IMAGE": "scratch"}


def why_not() -> str:
    """Return why this machine cannot run real images, with a fix, or "" if it can."""
    if os.geteuid() != 0:
        return (
            "building and running real images needs root\n"
            "  fix: sudo make rehearse IMAGES=1; or rehearse without images"
        )
    if absent := system.missing(["images"]):
        return (
            "the tools for building images and running containers are not installed\n"
            f"  fix: apt-get install -y --no-install-recommends {' '.join(absent)}"
        )
    if subprocess.run([*buildkit.APART, "true"], capture_output=True, check=False).returncode:
        return (
            "building and running real images needs permission to mount file systems\n"
            "  fix: run on the machine itself, or in a container started with --privileged"
        )
    return ""
