"""Notices a project that was pulled but not synced, in which `ops` still runs the old program.

Plain `pulumi up` needs no such check, because Pulumi runs `uv sync` before the program.
"""

from pathlib import Path

from honeydue.errors import OpsError
from honeydue.local import installation, uv_project
from honeydue.ops.terminal import note
from honeydue.release.history.history import History
from honeydue.release.planning.targets import is_recovering


def warn_if_unsynced(folder: Path) -> None:
    """Print a warning if the virtualenv differs from uv.lock."""
    if package := uv_project.find_unsynced(folder):
        what = f"this `ops` runs another version of {package} than uv.lock pins"
        note(f"warning: {OpsError(what, installation.sync_command())}")


def require_for_a_deploy(folder: Path, history: History) -> None:
    """Raise OpsError unless the project is synced, or this deploy may be a hotfix.

    A sync takes time and needs a package index, so it must not delay a recovery.
    """
    if uv_project.find_unsynced(folder) and not is_recovering(history):
        what = "the project is not synced with its uv.lock, so the deploy would use other code"
        raise OpsError(what, installation.sync_command())
