"""The builder: a real buildkitd (root, runc), and buildx's remote driver to it.

    buildkit/                          its root: layers, cache; and buildkitd.toml
    buildx/                            BUILDX_CONFIG: the one builder `honeydue-builder`
    /run/honeydue-<hash>/buildkitd.sock
                                       outside the home: a socket's path is limited to 107 bytes

It has its own processes and mounts, so the kernel ends build steps and mounts with it. A registry
on loopback is spoken to by plain http without being told (containerd's MatchLocalhost).
"""

import base64
import hashlib
import json
import os
import shutil
import socket
import subprocess
import threading
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from rehearsal.cluster.processes import Supervised
from rehearsal.home import RehearsalError
from rehearsal.registry.gitea import PASSWORD, USER, wait_for
from rehearsal.tools import programs
from rehearsal.tools.system import dying_with_parent

BUILDER: Final = "honeydue-builder"
KEPT: Final = "4GB"
"""How much layer cache outlives a collection; the base image and the application need about 1."""
APART: Final = ("unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc")
"""Runs a command whose children and mounts end with it."""
_SYSTEM_PATHS: Final = ("/usr/local/sbin", "/usr/sbin", "/sbin")


class BuildKit:
    """One buildkitd of one home, and the buildx builder that leads to it."""

    def __init__(self, folder: Path, log: Path) -> None:
        self._folder = folder
        self._log = log
        self._root = folder / "buildkit"
        self._process: Supervised | None = None
        self._clients: set[subprocess.Popen[str]] = set()
        self._open = False
        self._lock = threading.Lock()

    def start(self, asked_to_stop: Callable[[], bool] = lambda: False) -> None:
        """Returns when it answers. Raises RehearsalError, also when it is asked to stop before."""
        socket_file = socket_of(self._folder)
        socket_file.parent.mkdir(mode=0o700, exist_ok=True)
        self._root.mkdir(parents=True, exist_ok=True)
        configuration = self._root / "buildkitd.toml"
        configuration.write_text(self._toml(socket_file))
        self._process = Supervised(
            "buildkitd",
            [*APART, str(programs.BUILDKITD.path), "--config", str(configuration)],
            log=self._log,
            environment={"HOME": str(self._root), "PATH": path()},
        ).start()
        wait_for(lambda: _listens(socket_file), "BuildKit", self._process, self._log, asked_to_stop)
        self._open = True
        (self._folder / "buildx" / "instances" / BUILDER).unlink(missing_ok=True)  # an older one
        self._buildx(["create", "--name", BUILDER, "--driver", "remote", f"unix://{socket_file}"])

    def stop(self) -> None:
        with self._lock:  # a buildx would wait half a minute for a builder that is gone
            self._open = False
            for client in self._clients:
                client.kill()
        if self._process:
            self._process.stop()
            self._process = None
            shutil.rmtree(socket_of(self._folder).parent, ignore_errors=True)

    def build(self, arguments: Sequence[str], server: str = "") -> None:
        """`buildx build` by our builder, allowed to push to that registry."""
        self._buildx(["build", "--builder", BUILDER, "--progress=plain", *arguments], server)

    def digest(self, image: str) -> str | None:
        """None: the registry has no such tag."""
        words = ["imagetools", "inspect", image, "--format", "{{json .Manifest.Digest}}"]
        try:
            return str(json.loads(self._buildx(words, image.partition("/")[0])))
        except RehearsalError as error:
            if "not found" in str(error):
                return None
            raise

    # --- its surroundings ---

    def _buildx(self, arguments: Sequence[str], server: str = "") -> str:
        """What it prints, logged in to that registry. Raises RehearsalError with its last lines."""
        login = base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
        environment = {
            "PATH": path(),
            "HOME": str(self._folder),
            # Empty: neither the operator's logins nor their builders are any of our business.
            "DOCKER_CONFIG": str(self._folder / "docker"),
            "BUILDX_CONFIG": str(self._folder / "buildx"),
            "DOCKER_AUTH_CONFIG": json.dumps({"auths": {server: {"auth": login}}}),
        }
        with self._lock:
            if not self._open:
                raise RehearsalError("the builder was stopped")
            client = subprocess.Popen(
                dying_with_parent([str(programs.BUILDX.path), *arguments]), env=environment,
                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
            )  # fmt: skip
            self._clients.add(client)
        with client:
            out, error = client.communicate()
        with self._lock:
            self._clients.discard(client)
        if client.returncode:
            last = [line[:300] for line in error.splitlines() if line.strip()][-6:]
            raise RehearsalError("buildx failed:\n    " + "\n    ".join(last))
        return out

    def _toml(self, socket_file: Path) -> str:
        return f"""\
root = {json.dumps(str(self._root))}
[grpc]
  address = [{json.dumps(f"unix://{socket_file}")}]
[otel]
  socketPath = {json.dumps(str(socket_file.with_name("otel.sock")))}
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
  maxUsedSpace = "{KEPT}"
  minFreeSpace = "1GB"
"""


def socket_of(folder: Path) -> Path:
    """The home's socket: the same one at each start, since the builder's name leads to it."""
    name = hashlib.sha256(str(folder.resolve()).encode()).hexdigest()[:12]
    return Path("/run") / f"honeydue-{name}" / "buildkitd.sock"


def path() -> str:
    """With the folders where Debian puts runc, which not every root looks into."""
    return os.pathsep.join([os.environ.get("PATH", os.defpath), *_SYSTEM_PATHS])


def _listens(file: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as probe:
        try:
            probe.connect(str(file))
            return True
        except OSError:
            return False
