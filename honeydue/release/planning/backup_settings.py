"""Whether the backups' settings are known to work. A deploy tries new ones by taking a backup.

A mistyped bucket or a wrong password would otherwise go unnoticed until a backup is late.
"""

from collections.abc import Iterable

from honeydue.config import changes
from honeydue.release.history.history import History
from honeydue.release.planning.diff import Diff


def need_a_trial(diff: Diff) -> bool:
    """Return True if backups are on, and this run or an earlier one brings untried settings."""
    if not diff.settings.database.backups:
        return False
    is_first = not diff.history.deployed
    return is_first or _include_the_backups(diff.changes) or are_untried(diff.history)


def are_untried(history: History) -> bool:
    """Return True if the applied settings come from a failed deploy, a repair or a rebuild.

    A failed deploy leaves its infrastructure settings applied, even after its rollback. The other
    two must not wait for a bucket, so they try nothing.
    """
    for run in reversed(history.revisions):
        if run.backup or (run.is_deployed and run.action in ("deploy", "update")):
            return False
        if _include_the_backups(run.changed):
            return True
    return False


def _include_the_backups(paths: Iterable[str]) -> bool:
    """Return True if one of these settings is the section of the backups, or is in it."""
    section = changes.short_name(changes.BACKUPS)
    return any(f"{changes.short_name(path)}.".startswith(f"{section}.") for path in paths)
