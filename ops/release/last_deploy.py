"""Decides whether `ops deploy` needs Pulumi's preview.

A successful deploy leaves Pulumi nothing to do. If only commits have changed since then, a preview
would add nothing to the summary. Each clone keeps hashes of its last deploy in a local file.
"""

from __future__ import annotations

import hashlib
import json
import sys
import sysconfig
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from honeydue.clients.cloudflare import is_parked
from honeydue.cloudflare import fetch_ranges
from honeydue.config import changes
from honeydue.local.local_files import local_folder
from ops.cluster.observed import Observed
from ops.pulumi.stack import Stack


class LastDeploy:
    """Compares a stack with what this clone's last deploy left. Create it before the deploy."""

    def __init__(self, stack: Stack) -> None:
        self._stack = stack
        self._program = _program_hash(stack.folder)

    def reason_to_preview(self, observed: Observed) -> str:
        """Return why deploying the stack's settings needs a preview, or "". Raises OpsError."""
        changed = changes.difference(observed.history.config, self._stack.settings.decrypted())
        paths = [path for path in changed if not path.startswith(changes.IMAGES)]
        if not paths:
            return "this is not a deploy of new code"
        if not all(changes.is_commit(path) for path in paths):
            return "the settings have changed"
        if observed.history.unfinished_runs:
            return "an earlier run did not finish"
        if self._stack.settings.get("honeydue:move"):
            return "honeydue:move is set"
        if not observed.inspection:
            return "the cluster is unreachable"
        if observed.drifts:
            return "the cluster has drifted"

        if not self._program:
            return "a file of the infrastructure repository cannot be read"
        try:
            recorded = self._file().read_text().split()
        except (OSError, ValueError):
            return "this clone has no record of an earlier `ops deploy`"
        for subject, current in self._hashes().items():
            if current not in recorded:
                return f"{subject} has changed since the last `ops deploy`"

        # The program also derives DNS records from the nodes, and the firewall from Cloudflare.
        previous = self._stack.backend.state()
        readiness = observed.inspection.node_readiness or {}
        if not all(readiness.get(server["name"]) for server in previous.of_type("server:Server")):
            return "a node is not Ready"
        if any(is_parked(record) for record in previous.of_type(":DnsRecord")):
            return "a node is out of DNS"
        if not fetch_ranges.are_current(previous):
            return "Cloudflare's IP ranges have changed, or could not be fetched"
        return ""

    def record(self) -> None:
        """Record a deploy that has just succeeded, unless the program was edited meanwhile."""
        if self._program and self._program == _program_hash(self._stack.folder):
            with suppress(OSError):  # The next deploy will then have a preview.
                self._file().write_text("\n".join(self._hashes().values()))

    def _hashes(self) -> dict[str, str]:
        # A provider has the version of its package, which is in the name of this directory.
        installed = Path(sysconfig.get_path("purelib")).glob("*.dist-info")
        packages = sorted(package.name for package in installed)
        return {
            "the infrastructure repository": self._program,
            "an installed version": _hash([sys.version, self._stack.engine.version(), packages]),
            "the Pulumi state": _hash(vars(self._stack.backend.state())),
        }

    def _file(self) -> Path:
        clone = _hash(str(self._stack.folder))[:10]
        return local_folder() / f"last-deploy-{self._stack.name}-{clone}"


def _program_hash(project: Path) -> str:
    """Return a hash of the files that the program may read, or "" if one is unreadable."""
    hashes = {}
    try:
        for path in _files(project):
            with path.open("rb") as file:
                hashes[str(path)] = hashlib.file_digest(file, "sha256").hexdigest()
    except OSError:
        return ""
    return _hash(hashes)


def _files(folder: Path) -> Iterator[Path]:
    """Yield every file, whether committed or not, except hidden ones, caches and stack files."""
    for path in folder.iterdir():
        if path.name.startswith(".") or path.name == "__pycache__" or path.match("Pulumi.*.yaml"):
            continue
        if path.is_dir():
            yield from _files(path)
        elif path.is_file():
            yield path


def _hash(data: object) -> str:
    return hashlib.sha256(json.dumps(data, sort_keys=True).encode()).hexdigest()
