"""Programs as their makers release them."""

import hashlib
import os
import platform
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
        """None when its maker's site does not answer."""
        url, checksums = self.urls(machine)
        with tempfile.NamedTemporaryFile("r") as file:
            lines = file.read().splitlines() if curl(checksums, Path(file.name)) else None
        if lines is None:
            return None
        name = url.rpartition("/")[2] if len(lines) > 1 else ""  # One file's own stands alone.
        return next((line.split()[0] for line in lines if line.endswith(name)), "")

    def fetch(self, folder: Path) -> bool:
        """False when its maker's site cannot be reached. Raises RehearsalError for a wrong file."""
        url, _ = self.urls(platform.machine())
        pinned = {line.split()[-1]: line.split()[0] for line in PINNED.read_text().splitlines()}
        expected = pinned.get(url) or self.published_checksum(platform.machine())
        with tempfile.TemporaryDirectory(dir=folder.parent) as scratch:
            archive = Path(scratch, "archive")
            if expected is None or not curl(url, archive):
                return False
            with archive.open("rb") as file:
                digest = hashlib.file_digest(file, "sha256").hexdigest()
            if digest != expected:
                source = PINNED.name if url in pinned else "its maker's list"
                raise RehearsalError(
                    f"{url} has the checksum {digest}, and {source} says {expected or 'nothing'}\n"
                    "  fix: run this again. If it stays, somebody changes your downloads"
                )
            subprocess.run(["tar", "-xf", archive, "-C", scratch], check=True)
            for member in self.members:
                next(file for file in Path(scratch).rglob(member) if file.is_file()).rename(
                    folder / member
                )
        return True


def curl(url: str, file: Path = Path(os.devnull)) -> bool:
    """Whether the file could be had. A machine without a way out notices that in seconds."""
    command = ["curl", "--fail", "--silent", "--location", "--output", str(file), url]
    command += ["--connect-timeout", "3"]
    return subprocess.run(command, check=False).returncode == 0
