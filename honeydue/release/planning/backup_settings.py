"""Whether the backups' settings are known to work. A deploy tries new ones by taking a backup.

A mistyped bucket or a wrong password would otherwise go unnoticed until a backup is late.
"""

from collections.abc import Iterable
from typing import Final

from honeydue.config import changes
from honeydue.release.history.history import History
from honeydue.release.planning.diff import Diff

_SECTION: Final = changes.short_name(changes.BACKUPS)


def need_a_trial(diff: Diff) -> bool:
    """Return True if backups are on, and this run or an earlier one brings untried settings."""
    if not diff.settings.database.backups:
        return False
    is_first = not diff.history.deployed
    return is_first or bool(_select_backup_settings(diff.changes)) or are_untried(diff.history)


def are_untried(history: History) -> bool:
    """Return True if no backup has been taken with the applied settings."""
    return bool(_list_untried(history))


def may_have_a_wrong_password(history: History) -> bool:
    """Return True if the applied password has not yet opened the applied bucket's backups."""
    names = {_SECTION, *(f"{_SECTION}.{key}" for key in ("password", "bucket", "endpoint"))}
    return not names.isdisjoint(_list_untried(history))


def _list_untried(history: History) -> list[str]:
    """Return the backups' settings that were changed without a backup to try them.

    A failed deploy leaves its infrastructure settings applied, even after its rollback. A repair
    and a rebuild must not wait for a bucket, so they try nothing. A successful deploy has tried
    them unless it says otherwise, even without a `backup`: its database may have had no tables.
    """
    untried: list[str] = []
    for run in reversed(history.revisions):
        is_a_deploy = run.is_deployed and run.action in ("deploy", "update")
        if run.backup or (is_a_deploy and not run.leaves_backups_untried):
            break
        untried += _select_backup_settings(run.changed)
    return untried


def _select_backup_settings(paths: Iterable[str]) -> list[str]:
    """Return the short names of those settings that are the backups' section, or are in it."""
    names = map(changes.short_name, paths)
    return [name for name in names if f"{name}.".startswith(f"{_SECTION}.")]
