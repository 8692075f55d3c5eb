"""What a run does to the release: pure functions of the history and the wanted settings."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property

from honeydue.config import changes, services
from honeydue.config.changes import SERVICES, Change
from honeydue.config.services import Service
from honeydue.config.settings import Settings
from honeydue.release.history import Attempt, History
from honeydue.release.release import Release


@dataclass(frozen=True)
class Plan:
    """`rollback_to`: the number of a record. The other options are those of config/mode.py."""

    history: History
    settings: Settings
    rollback_to: int | None = None
    code_only: bool = False
    no_backup: bool = False
    no_migration: bool = False

    @cached_property
    def release(self) -> Release:
        if self.rollback_to:
            return Release.of(self.settings, self.settings.images)
        return Release.of(self.settings, self.history.known_digests(self.settings))

    @cached_property
    def changes_the_release(self) -> bool:
        return not (self.history.current and self.release.is_like(self.history.current))

    @property
    def is_an_attempt(self) -> bool:
        """False for a run that changes only the infrastructure, or nothing."""
        return self.changes_the_release or self.history.is_unfinished

    @property
    def restarts(self) -> list[str]:
        """The Deployments that exist, and get new pods."""
        current = self.history.current
        rows = [row.name for row in self.settings.services.values() if not row.schedule]
        existing = current.pods.keys() & self.release.pods.keys() if current else set()
        names = (name for name in (*rows, services.REDIS) if name in existing)
        return [name for name in names if self._has_other_pods(name, name)]

    @property
    def changed_migrations(self) -> list[Service]:
        """Each `preDeploy` with another image, command, variable or secret."""
        jobs = services.pre_deploy_jobs(self.settings.services)
        return [job for job in jobs if self._has_other_pods(job.name, job.row)]

    @property
    def migrations(self) -> list[Service]:
        """Those of them that run."""
        if self.rollback_to:
            return []
        images = self.release.images
        return [job for job in self.changed_migrations if images[job.row] not in self._returned]

    @property
    def takes_a_backup(self) -> bool:
        if self.no_backup or self.rollback_to or not self.settings.database.backups:
            return False
        current = self.history.current
        if not current:
            return bool(self.migrations)
        if any(self.release.images[row] != current.images.get(row) for row in self._writers):
            return True
        commands = tuple(f"{SERVICES}.{job.row}.preDeploy" for job in self.migrations)
        if any(path.startswith(commands) for path in self._changed):
            return True
        return bool(self.migrations) and current.database != self.release.database

    @property
    def _writers(self) -> list[str]:
        """A row with a secret may have the database's password, and migrate when it starts."""
        rows = self.settings.services.values()
        return [row.name for row in rows if row.pre_deploy or self.settings.secret_values_of(row)]

    def failing_before(self, failing_now: list[str]) -> list[str]:
        """Return the URLs whose errors do not fail this run.

        What a failed release has broken excuses only the way back, so that it fails again.
        """
        if self.history.is_unfinished and self.changes_the_release and not self.rollback_to:
            return self.history.attempt.failing_before
        return failing_now

    def attempt(self, failing_now: list[str]) -> Attempt:
        """Return the note that is stored before the first change."""
        last = self.history.attempt
        if not self.is_an_attempt:
            return last
        return Attempt(
            number=last.number + 1,
            commit=self.release.commit,
            images=sorted({*self.release.images.values()}),
            changed=[*self._changed],
            rollback_to=self.rollback_to,
            code_only=self.code_only,
            returned_images=sorted(self._returned),
            failing_before=last.failing_before if self.history.is_unfinished else failing_now,
        )

    @property
    def _changed(self) -> Change:
        current = self.history.current
        return changes.difference(current.settings, self.release.settings) if current else {}

    @cached_property
    def _returned(self) -> set[str]:
        """The images that come back with this run, or have come back before."""
        history = self.history
        wanted = {*self.release.images.values()}
        returned = {*history.attempt.returned_images} & (history.images | wanted)
        if self.no_migration:
            return returned | wanted
        staying = {*history.current.images.values()} if history.current else set()
        if history.is_unfinished:  # The failed release may have migrated.
            staying &= {*history.attempt.images}
        return returned | ((wanted & history.images) - staying)

    def _has_other_pods(self, workload: str, row: str) -> bool:
        old = self.history.current
        if not old or old.pods.get(workload) != self.release.pods[workload]:
            return True
        return old.images.get(row) != self.release.images.get(row)
