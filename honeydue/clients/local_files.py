"""This machine's own files, outside of the repository: logs, and copies of the settings."""

from __future__ import annotations

import os
import tempfile
from contextlib import suppress
from datetime import datetime, timedelta
from pathlib import Path


def local_folder() -> Path:
    """Return the folder, which exists afterwards."""
    folder = Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state") / "honeydue"
    folder.mkdir(parents=True, exist_ok=True)
    return folder


def save_file(name: str, text: str) -> Path:
    """Write a new file that the operator may need later. Copies of the settings stay for ever."""
    _delete_old_logs()
    prefix = f"{datetime.now():%Y-%m-%dT%H-%M-%S}-"
    descriptor, file = tempfile.mkstemp(f"-{name}", prefix, local_folder())
    with open(descriptor, "w") as written:
        written.write(text)
    return Path(file)


def _delete_old_logs() -> None:
    """Those of the last month stay, and the newest hundred whatever their age."""
    for file in sorted(local_folder().glob("*.log"))[:-100]:
        with suppress(OSError):  # Another command may be as fast.
            if datetime.now() - datetime.fromtimestamp(file.stat().st_mtime) > timedelta(days=30):
                file.unlink()
