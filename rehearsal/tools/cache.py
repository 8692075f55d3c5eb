"""The cache of downloaded and built tools.

It lives outside the repository (`rehearsal.home.cache_folder()`). Each entry's directory is named
by a hash of its inputs, so clones share entries and a new version never reuses an old binary. The
file `.made` marks an entry as complete. Entries are filled in place, because conda packages embed
their path. A `.lock` file makes concurrent runs wait.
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
"""The progress of each cache entry that this process is building, by name."""


@dataclass(frozen=True)
class Part:
    """A tool, or set of tools, that is downloaded or built once and then cached."""

    name: str

    @property
    def folder(self) -> Path:
        """This tool's directory in the cache, which may not exist yet."""
        key = hashlib.sha256(f"{self.recipe()} {platform.machine()}".encode()).hexdigest()
        return cache_folder() / f"{self.name}-{key[:12]}"

    @property
    def bin(self) -> Path:
        """The directory that contains only this cached tool's executables."""
        return self.folder / "bin"

    @property
    def is_installed(self) -> bool:
        return (self.folder / ".made").exists()

    def recipe(self) -> str:
        """Return the inputs from which the cache key is computed."""
        return repr(self)

    def fill(self) -> None:
        """Download or build the tool into `self.folder`, which starts with only an empty `bin`."""
        raise NotImplementedError


def make(*parts: Part) -> None:
    """Install the tools that are not yet cached, in parallel so downloads and builds overlap."""
    try:
        with ThreadPoolExecutor(len(parts) or 1) as pool:
            list(pool.map(_make, [part for part in parts if not part.is_installed]))
    except OSError as error:
        fix = NO_SPACE if error.errno == errno.ENOSPC else "correct the error and retry"
        where = error.filename or cache_folder()
        raise RehearsalError(f"{where}: {error.strerror}\n  fix: {fix}") from error


def _make(part: Part) -> None:
    part.folder.parent.mkdir(parents=True, exist_ok=True)
    with part.folder.with_suffix(".lock").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not part.is_installed:
            # Clean up after a killed run. Its downloads and compiled packages are cached elsewhere.
            shutil.rmtree(part.folder, ignore_errors=True)
            part.bin.mkdir(parents=True)
            part.fill()
            (part.folder / ".made").touch()


def progress() -> str:
    """Return a line that lists the tools being installed into the cache, with their progress."""
    installing = []
    for file in sorted(cache_folder().glob("*.lock")):
        with file.open() as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                name = file.stem.rpartition("-")[0]
                installing.append(f"{name}: {STEPS[name]}" if name in STEPS else name)
    return ", ".join(installing)
