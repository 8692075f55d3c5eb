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
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rehearsal.home import RehearsalError, cache_folder

NO_SPACE: Final = (
    "free 4 GiB (`go clean -cache` empties Go's own cache), or set HONEYDUE_REHEARSAL_CACHE to a"
    " folder with more space"
)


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
    """Names the parts that are being made at this moment."""
    making = []
    for file in sorted(cache_folder().glob("*.lock")):
        with file.open() as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                making.append(file.stem.rpartition("-")[0])
    return ", ".join(making)


@contextmanager
def waiting(what: str) -> Iterator[None]:
    """For work that may take minutes. After a second it says what that is, and then shows its
    progress: on a terminal in one line, elsewhere twice a minute."""
    done, began = threading.Event(), time.monotonic()
    begin, end, pause = ("\r\x1b[K", "", 1) if sys.stderr.isatty() else ("", "\n", 30)

    def show() -> None:
        if not done.wait(1):
            print(what, file=sys.stderr, flush=True)
        while not done.wait(pause):
            minutes, seconds = divmod(int(time.monotonic() - began), 60)
            line = f"{begin}  {minutes}:{seconds:02}  {progress()}"
            print(line, end=end, file=sys.stderr, flush=True)
        print(begin, end="", file=sys.stderr, flush=True)

    watcher = threading.Thread(target=show, daemon=True)
    watcher.start()
    try:
        yield
    finally:
        done.set()
        watcher.join()
