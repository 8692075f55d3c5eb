"""Downloads and verifies upstream release archives."""

import hashlib
import platform
import re
import shutil
import subprocess
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rehearsal.home import RehearsalError

PINNED: Final = Path(__file__).with_name("releases.sha256")
"""Checksums and URLs pinned by `make update`. Other URLs are checked against upstream's list."""
MACHINES: Final = ("x86_64", "aarch64")
_CHECKSUM: Final = re.compile(r"(?m)^([0-9a-f]{64})\b[ *]*(?:\./)?(\S*)")
"""A line as `sha256sum` writes it."""


@dataclass(frozen=True)
class Download:
    """A tool's downloadable release archive for Linux.

    `{arch}` in the URLs is replaced with the CPU architecture. The field `x86` holds the
    publisher's name for x86-64; Arm is always "arm64".
    """

    archive: str
    checksums: str  # SHA-256
    members: tuple[str, ...]  # the files to extract
    x86: str = "amd64"

    def urls(self, machine: str) -> tuple[str, str]:
        """Return the URLs of the archive and of the upstream checksum list."""
        arch = "arm64" if machine == "aarch64" else self.x86
        return self.archive.format(arch=arch), self.checksums.format(arch=arch)

    def published_checksum(self, machine: str) -> str | None:
        """Return the archive's SHA-256 from its publisher's checksum list, or "" if not listed.

        Return None if the list is unreachable or a proxy returns another page instead.
        """
        url, checksums = self.urls(machine)
        text = _curl(checksums).stdout.decode(errors="replace")
        lines = _CHECKSUM.findall(text)
        if not lines:
            return None
        # A list with a single checksum may omit the file name.
        return next((digest for digest, name in lines if url.endswith(name)), "")

    def is_reachable(self) -> bool:
        """Return whether the upstream site is reachable."""
        return self.published_checksum(platform.machine()) is not None

    def fetch(self, folder: Path) -> None:
        """Download the archive, verify its checksum, and extract `self.members` into `folder`.

        Raises RehearsalError if the download fails or the checksum does not match.
        """
        url, _ = self.urls(platform.machine())
        pin = pinned().get(url)
        expected = pin or self.published_checksum(platform.machine())
        with tempfile.TemporaryDirectory(dir=folder.parent) as scratch:
            archive = Path(scratch, "archive")
            if (result := _curl(url, "--output", str(archive))).returncode:
                raise RehearsalError(
                    f"{url} could not be downloaded: {result.stderr.decode().strip()}\n"
                    "  fix: check the network, then rerun the command"
                )
            with archive.open("rb") as file:
                digest = hashlib.file_digest(file, "sha256").hexdigest()
            if digest != expected:
                source = PINNED.name if pin else "the upstream checksum list"
                raise RehearsalError(
                    f"{url} has the checksum {digest}, but {source} specifies"
                    f" {expected or 'none'}\n"
                    "  fix: retry. If the mismatch persists, the download may have been tampered"
                    " with"
                )
            subprocess.run(["tar", "-xf", archive, "-C", scratch], check=True)
            for member in self.members:
                next(file for file in Path(scratch).rglob(member) if file.is_file()).rename(
                    folder / member
                )


def pinned() -> dict[str, str]:
    """Return the pinned SHA-256 checksums by URL. Raises RehearsalError for an invalid line."""
    pins = {}
    for number, line in enumerate(PINNED.read_text().splitlines(), 1):
        if pin := re.fullmatch(r"([0-9a-f]{64}) +(\S+)", line.strip()):
            pins[pin[2]] = pin[1]
        elif line.strip() and not line.startswith("#"):
            raise RehearsalError(
                f"line {number} of {PINNED} is not a SHA-256 checksum followed by a URL\n"
                "  fix: correct that line, or delete it and run: make update"
            )
    return pins


def _curl(url: str, *options: str) -> subprocess.CompletedProcess[bytes]:
    """Fetch a URL with curl.

    The connect timeout is long, so that slow DNS is not mistaken for an unreachable site. If a site
    is unreachable, the rehearsal may compile the tool from source instead, which takes minutes.
    """
    if not shutil.which("curl"):
        raise RehearsalError("curl is not installed\n  fix: sudo apt-get install curl")
    command = ["curl", "--fail", "--silent", "--show-error", "--location", *options, url]
    command += ["--connect-timeout", "20", "--speed-time", "60"]
    result = subprocess.run(command, capture_output=True, check=False)
    if result.returncode < 0:  # Ctrl-C does not mean that the site cannot be reached.
        raise KeyboardInterrupt
    return result
