"""Programs as their makers release them."""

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
"""`make update` writes it: lines of a checksum and an address. For any other address, the maker's
own list counts."""
MACHINES: Final = ("x86_64", "aarch64")
_CHECKSUM: Final = re.compile(r"(?m)^([0-9a-f]{64})\b[ *]*(?:\./)?(\S*)")
"""A line as `sha256sum` writes it."""


@dataclass(frozen=True)
class Download:
    """An archive for Linux. Its addresses have `{arch}`: arm64, or `x86`."""

    archive: str
    checksums: str  # SHA-256
    members: tuple[str, ...]  # the files in it that are wanted
    x86: str = "amd64"

    def urls(self, machine: str) -> tuple[str, str]:
        """Of the archive, and of its maker's checksums."""
        arch = "arm64" if machine == "aarch64" else self.x86
        return self.archive.format(arch=arch), self.checksums.format(arch=arch)

    def published_checksum(self, machine: str) -> str | None:
        """None when its maker's list cannot be had, or a proxy sends a page in its place.
        Empty when the list lacks this archive."""
        url, checksums = self.urls(machine)
        text = _curl(checksums).stdout.decode(errors="replace")
        lines = _CHECKSUM.findall(text)
        if not lines:
            return None
        # The checksum of a single file may stand without its name.
        return next((digest for digest, name in lines if url.endswith(name)), "")

    def is_reachable(self) -> bool:
        """Whether its maker's site answers this machine."""
        return self.published_checksum(platform.machine()) is not None

    def fetch(self, folder: Path) -> None:
        """Puts its members into the folder. Raises RehearsalError for a missing or wrong file."""
        url, _ = self.urls(platform.machine())
        pin = pinned().get(url)
        expected = pin or self.published_checksum(platform.machine())
        with tempfile.TemporaryDirectory(dir=folder.parent) as scratch:
            archive = Path(scratch, "archive")
            if (result := _curl(url, "--output", str(archive))).returncode:
                raise RehearsalError(
                    f"{url} could not be downloaded: {result.stderr.decode().strip()}\n"
                    "  fix: check the network, then run this again"
                )
            with archive.open("rb") as file:
                digest = hashlib.file_digest(file, "sha256").hexdigest()
            if digest != expected:
                source = PINNED.name if pin else "its maker's list"
                raise RehearsalError(
                    f"{url} has the checksum {digest}, and {source} says {expected or 'nothing'}\n"
                    "  fix: run this again. If it stays, somebody changes your downloads"
                )
            subprocess.run(["tar", "-xf", archive, "-C", scratch], check=True)
            for member in self.members:
                next(file for file in Path(scratch).rglob(member) if file.is_file()).rename(
                    folder / member
                )


def pinned() -> dict[str, str]:
    """The address of an archive → its SHA-256. Raises RehearsalError for a line that is no pin."""
    pins = {}
    for number, line in enumerate(PINNED.read_text().splitlines(), 1):
        if pin := re.fullmatch(r"([0-9a-f]{64}) +(\S+)", line.strip()):
            pins[pin[2]] = pin[1]
        elif line.strip() and not line.startswith("#"):
            raise RehearsalError(
                f"line {number} of {PINNED} is not a SHA-256 checksum followed by an address\n"
                "  fix: correct that line, or delete it and run: make update"
            )
    return pins


def _curl(url: str, *options: str) -> subprocess.CompletedProcess[bytes]:
    """The timeout outlasts a slow DNS look-up, which must not cost minutes of compiling."""
    if not shutil.which("curl"):
        raise RehearsalError("curl is not installed\n  fix: sudo apt-get install curl")
    command = ["curl", "--fail", "--silent", "--show-error", "--location", *options, url]
    command += ["--connect-timeout", "20", "--speed-time", "60"]
    result = subprocess.run(command, capture_output=True, check=False)
    if result.returncode < 0:  # Ctrl-C does not mean that the site cannot be reached.
        raise KeyboardInterrupt
    return result
