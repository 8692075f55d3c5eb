"""Runs a real buildkitd (as root, with runc) and connects buildx's remote driver to it.

    buildkit/                          its root: layers, cache; and buildkitd.toml
    buildx/                            BUILDX_CONFIG: the one builder `honeydue-builder`
    /run/honeydue-<hash>/buildkitd.sock
                                       outside the home: a socket's path is limited to 107 bytes

It has its own PID and mount namespaces, so build steps and mounts are removed when it exits. It
automatically uses plain HTTP for a loopback registry (containerd's MatchLocalhost).
"""

import base64
import hashlib
import json
import os
import socket
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from rehearsal.cluster.processes import Supervised
from rehearsal.home import RehearsalError
from rehearsal.registry.gitea import PASSWORD, USER
from rehearsal.tools.binaries import BUILDKITD, REGISTRY

BUILDER: Final = "honeydue-builder"
APART: Final = ("unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc")
"""A prefix that runs a command in new PID and mount namespaces.

When the command exits, the kernel kills its child processes and removes its mounts.
"""
_SYSTEM_PATHS: Final = ("/usr/local/sbin", "/usr/sbin", "/sbin")
TOML: Final = """\
root = {root}
[grpc]
  address = ["unix://{sockets}/buildkitd.sock"]
[otel]
  socketPath = "{sockets}/otel.sock"
[cdi]
  disabled = true
[worker.containerd]
  enabled = false
[worker.oci]
  enabled = true
  binary = "runc"
  # No bridge, no iptables: a step reaches what this machine reaches.
  networkMode = "host"
  gc = true
  reservedSpace = "1GB"
  maxUsedSpace = "4GB"
  minFreeSpace = "1GB"
"""


class BuildKit:
    """A rehearsal's buildkitd and the buildx builder that points to it."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def start(self, log: Path) -> Supervised:
        """Start buildkitd, wait until it is ready, and register it as a buildx builder."""
        root, socket_file = self._folder / "buildkit", socket_of(self._folder)
        socket_file.parent.mkdir(mode=0o700, exist_ok=True)
        root.mkdir(parents=True, exist_ok=True)
        configuration = root / "buildkitd.toml"
        configuration.write_text(
            TOML.format(root=json.dumps(str(root)), sockets=socket_file.parent)
        )
        command = [*APART, str(BUILDKITD.path), "--config", str(configuration)]
        environment = {"HOME": str(root), "PATH": path()}
        (self._folder / "buildx" / "instances" / BUILDER).unlink(missing_ok=True)  # from a past run
        process = Supervised("buildkitd", command, log=log, environment=environment).start()
        process.wait_until(lambda: _listens(socket_file))
        try:
            self._buildx(
                ["create", f"--name={BUILDER}", "--driver=remote", f"unix://{socket_file}"]
            )
        except RehearsalError:
            process.stop()
            raise
        return process

    def build(self, arguments: Sequence[str], server: str = "") -> None:
        """Run `buildx build` with credentials for the registry `server`."""
        self._buildx(["build", "--builder", BUILDER, "--progress=plain", *arguments], server)

    def digest(self, image: str) -> str | None:
        """Return the image's digest, or None if the registry has no such tag."""
        words = ["imagetools", "inspect", image, "--format", "{{json .Manifest.Digest}}"]
        try:
            return str(json.loads(self._buildx(words, image.partition("/")[0])))
        except RehearsalError as error:
            if "not found" in str(error):
                return None
            raise

    def _buildx(self, arguments: Sequence[str], server: str = "") -> str:
        """Run buildx with credentials for the registry `server` and return its output."""
        credentials = base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
        environment = {
            "PATH": path(),
            "HOME": str(self._folder),  # without the operator's logins and builders
            "BUILDX_CONFIG": str(self._folder / "buildx"),
            "DOCKER_AUTH_CONFIG": json.dumps({"auths": {server: {"auth": credentials}}}),
        }
        done = subprocess.run(
            [REGISTRY.bin / "docker-buildx", *arguments],
            env=environment,
            capture_output=True,
            text=True,
            check=False,
        )
        if done.returncode:
            last = [line[:300] for line in done.stderr.splitlines() if line.strip()][-6:]
            raise RehearsalError("buildx failed:\n    " + "\n    ".join(last))
        return done.stdout


def socket_of(folder: Path) -> Path:
    """Return buildkitd's socket path, which must be stable because buildx's config stores it."""
    name = hashlib.sha256(str(folder.resolve()).encode()).hexdigest()[:12]
    return Path("/run") / f"honeydue-{name}" / "buildkitd.sock"


def path() -> str:
    """Return PATH plus the sbin directories, where Debian installs runc."""
    return os.pathsep.join([os.environ.get("PATH", os.defpath), *_SYSTEM_PATHS])


def _listens(file: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as probe:
        return probe.connect_ex(str(file)) == 0
