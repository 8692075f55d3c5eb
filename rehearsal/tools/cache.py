"""Where programs are kept that had to be downloaded or built.

They live outside the repository (`rehearsal.home.cache_folder()`), one folder per program, named by
a hash of everything that decides what is in it. So a clean clone finds what another one made, and a
changed version never meets an old binary. A folder counts once it has the file `.made`; it is
filled where it stays, because conda's packages have their own path in them. Meanwhile its `.lock`
lets a second run wait for the first one's work.
"""

import errno
import fcntl
import hashlib
import platform
import shutil
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rehearsal.home import RehearsalError, cache_folder

NO_SPACE: Final = (
    "free 4 GiB (`go clean -cache` empties Go's own cache), or set HONEYDUE_REHEARSAL_CACHE to a"
    " folder with more space"
)
STEPS: Final[dict[str, str]] = {}
"""The name of a part that this process makes → how far it is."""


@dataclass(frozen=True)
class Part:
    """One folder of the cache."""

    name: str

    @property
    def folder(self) -> Path:
        """Where it is, or will be."""
        key = hashlib.sha256(f"{self.recipe()} {platform.machine()}".encode()).hexdigest()
        return cache_folder() / f"{self.name}-{key[:12]}"

    @property
    def bin(self) -> Path:
        """The folder with its programs, and with nothing else."""
        return self.folder / "bin"

    @property
    def is_made(self) -> bool:
        return (self.folder / ".made").exists()

    def recipe(self) -> str:
        """Everything that decides what is in the folder."""
        return repr(self)

    def fill(self) -> None:
        """Downloads or builds it. Its folder has only an empty `bin`."""
        raise NotImplementedError


def make(*parts: Part) -> None:
    """Makes the missing ones, all at once: one compiles while another downloads."""
    try:
        with ThreadPoolExecutor(len(parts) or 1) as pool:
            list(pool.map(_make, [part for part in parts if not part.is_made]))
    except OSError as error:
        fix = NO_SPACE if error.errno == errno.ENOSPC else "correct that, then run this again"
        where = error.filename or cache_folder()
        raise RehearsalError(f"{where}: {error.strerror}\n  fix: {fix}") from error


def _make(part: Part) -> None:
    part.folder.parent.mkdir(parents=True, exist_ok=True)
    with part.folder.with_suffix(".lock").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not part.is_made:
            # A run was killed. What it has downloaded or compiled is in other caches.
            shutil.rmtree(part.folder, ignore_errors=True)
            part.bin.mkdir(parents=True)
            part.fill()
            (part.folder / ".made").touch()


def progress() -> str:
    """Name the parts that are being made at this moment, with how far each is."""
    making = []
    for file in sorted(cache_folder().glob("*.lock")):
        with file.open() as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                name = file.stem.rpartition("-")[0]
                making.append(f"{name}: {STEPS[name]}" if name in STEPS else name)
    return ", ".join(making)
