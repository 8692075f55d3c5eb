"""The registry and the builder of one home, as the serving process runs them.

    forge = Forge(home, port)
    forge.start()             binaries, Gitea, BuildKit, the base image: minutes on a cold cache
    forge.server, .builder, .build_args
    forge.stop()

Everything is in <home>/registry, and `forget` deletes it.
"""

import os
import shutil
import subprocess
import threading

from rehearsal.home import Home, RehearsalError
from rehearsal.registry import base, buildkit
from rehearsal.registry.base import folder_of
from rehearsal.registry.buildkit import BuildKit
from rehearsal.registry.gitea import Gitea
from rehearsal.tools import cache, programs, system


class Forge:
    """Gitea on 127.0.0.1:<port>, buildkitd, and the base image; each kept running until `stop`."""

    def __init__(self, home: Home, port: int) -> None:
        self.server = f"127.0.0.1:{port}"
        self.builder = BuildKit(folder_of(home), home.logs / "buildkitd.log")
        self.build_args: dict[str, str] = {}
        """What the example application's Dockerfile builds on here, once all of it works."""
        self._gitea = Gitea(folder_of(home) / "gitea", port, home.logs / "gitea.log")
        self._home = home
        self._stopping = threading.Event()
        self._starting = threading.Lock()

    def start(self) -> None:
        """Returns when all of it works."""
        if reason := why_not():
            raise RehearsalError(reason)
        cache.make(*programs.IMAGES)  # `stop` does not wait for it: it dies with us
        with self._starting:
            if self.build_args:
                return
            try:
                self._gitea.start(self._stopping.is_set)
                self.builder.start(self._stopping.is_set)
                scratch = folder_of(self._home) / "scratch"
                image = base.go_image(self.builder, self.server, scratch)
                base.pause_image(self.builder, base.pause_file(self._home))
            except BaseException:
                self._end()
                raise
            others = {"RUNTIME_IMAGE": "scratch"}
            self.build_args = {"GO_IMAGE": image, **others}

    def stop(self) -> None:
        """Ends both processes; images, tokens and layers stay."""
        self._stopping.set()
        self._end()
        with self._starting:
            self._end()  # what was started in between
            self.build_args = {}
            self._stopping.clear()

    def _end(self) -> None:
        self.builder.stop()
        self._gitea.stop()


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


def forget(home: Home) -> None:
    """Deletes the registry, its images and the layers. It must not be running."""
    shutil.rmtree(folder_of(home), ignore_errors=True)
    shutil.rmtree(buildkit.socket_of(folder_of(home)).parent, ignore_errors=True)
