"""The part of the settings that a deploy or a rollback concerns.

Each row has a source: the application's repository, another repository, or somebody else's image.
The shared variables and secrets belong to the application.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from typing import Final

from honeydue.config.services import Service, built
from honeydue.errors import OpsError
from ops.pulumi.changes import (
    RELEASE,
    SECRETS,
    SERVICES,
    Change,
    Config,
    difference,
    table_of,
    with_dependencies,
)

APPLICATION: Final = ""
_IMAGE: Final = "the image of "


def source_of(service: Service) -> str:
    """APPLICATION, the path of another repository, or `the image of <row>`."""
    return _IMAGE + service.image_row if service.repository is None else service.repository


@dataclass(frozen=True)
class Scope:
    """A set of sources, and with them of rows."""

    has: Callable[[str], bool]
    """Takes a source."""
    row: str = ""
    """The one that the operator has named with --service."""

    @property
    def option(self) -> str:
        return f" --service {self.row}" if self.row else ""

    @staticmethod
    def of_the_application(also: Collection[str] = ()) -> Scope:
        """Everything but the rows of other repositories. `also`: those that are included."""
        return Scope(lambda s: s == APPLICATION or s.startswith(_IMAGE) or s in also)

    @staticmethod
    def of_row(name: str, configs: Iterable[Config]) -> Scope:
        """The rows that have the same source as this one, in the first settings that know it."""
        tables = [table_of(config) for config in configs]
        for table in tables:
            if name in table:
                return Scope(source_of(table[name]).__eq__, name)
        raise OpsError(f"{SERVICES} has no row {name}", f"take one of {', '.join(tables[0])}")

    def rows(self, config: Config) -> list[Service]:
        return [row for row in table_of(config).values() if self.has(source_of(row))]

    def released(self, config: Config) -> list[Service]:
        """The rows that `commit` is about: the application's, or else those of the repository."""
        rows = [row for row in built(table_of(config)) if self.has(source_of(row))]
        repository = APPLICATION if self.has(APPLICATION) else None
        return [row for row in rows if repository in (None, row.repository)]

    def commit(self, config: Config) -> str:
        """Empty when nothing is built."""
        rows = self.released(config)
        if not self.has(APPLICATION):
            return next((row.build.commit or "" for row in rows if row.build), "")
        return str(config.get(RELEASE, "")) if rows or SERVICES not in config else ""

    def releasing(self, commit: str, config: Config) -> Change:
        """The change that makes it this commit."""
        if self.has(APPLICATION):
            return {RELEASE: commit} if commit else {}
        return {f"{SERVICES}.{row.name}.build.commit": commit for row in self.released(config)}

    def difference(self, old: Config, new: Config) -> Change:
        """The change that turns its part of `old` into that of `new`."""
        change = difference(old, new)
        if self.has(APPLICATION) and (commit := self.commit(new)):
            change = {**change, RELEASE: commit} if commit != str(old.get(RELEASE)) else change
        if not change:
            return change
        rows = {row.name for config in (old, new) for row in self.rows(config)}

        def is_included(path: str) -> bool:
            setting, _, rest = path.partition(".")
            return rest.partition(".")[0] in rows if setting == SERVICES else self.has(APPLICATION)

        return {path: value for path, value in change.items() if is_included(path)}

    def without_other_edits(self, wanted: Config, good: Config, last: Config) -> Change:
        """The change that undoes the edits of `wanted` outside of this scope. An edit is a value
        that neither the last `good` release has, nor the `last` update, which may have failed and
        still run. The secrets that its rows name, and new rows that they call, count as its own."""
        rows = self.rows(wanted)
        own = {f"{SECRETS}.{name}" for row in rows for name in row.named_secrets}
        own |= {f"{SERVICES}.{row.name}" for row in rows}
        others = Scope(lambda source: not self.has(source))
        edits = others.difference(wanted, last).keys()
        change = {
            path: value
            for path, value in others.difference(wanted, good).items()
            if path in edits and ".".join(path.split(".")[:2]) not in own
        }
        needed = with_dependencies(change, wanted, wanted)
        return {path: change[path] for path in change if needed[path] == change[path]}


EVERYTHING: Final = Scope(lambda _: True)
