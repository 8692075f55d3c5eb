"""The command line of `ops rebuild`."""

from __future__ import annotations

from dataclasses import asdict, dataclass

from honeydue import suggest
from honeydue.config.operation import NO_BACKUP, NO_MIGRATION
from ops.cluster.losses import Losses


@dataclass(frozen=True, kw_only=True)
class Options:
    new_keys: bool = False
    from_file: bool = False
    build: bool = False
    server_type: str = ""
    location: str = ""
    dry_run: bool = False
    yes: bool = False
    allow_danger: bool = False
    break_lock: bool = False
    stack: str = ""
    """The value of `--stack`, if it was given."""
    # These two come from environment variables.
    no_backup: bool = False
    no_migration: bool = False
    reinstall_all: bool = False
    """Set by `ops nodes`, which must recreate the cluster to reinstall its only manager."""

    def replaces_keys(self, losses: Losses) -> bool:
        return self.new_keys or losses.keys_missing

    def recreates_cluster(self, losses: Losses) -> bool:
        """Return True if every server will be reinstalled, instead of adding the missing ones."""
        return self.reinstall_all or self.replaces_keys(losses) or losses.cluster_lost

    def command(self, **changed: str | bool) -> str:
        """Return the command line, with these options changed."""
        flags = asdict(self) | changed
        del flags["reinstall_all"]
        words = []
        for name, variable in (("no_backup", NO_BACKUP), ("no_migration", NO_MIGRATION)):
            if flags.pop(name):
                words.append(f"{variable}=1")
        rebuild = "ops rebuild" if flags["stack"] else suggest.ops("rebuild")
        return " ".join([*words, rebuild, *suggest.format_flags(flags)])
