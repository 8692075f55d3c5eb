"""What a run means for the databases besides the main one: their backups, and their migrations."""

from collections.abc import Iterator

from honeydue import suggest
from honeydue.config.changes import Config
from honeydue.config.infrastructure import read_infrastructure
from honeydue.config.loading import databases
from honeydue.config.loading.messages import SettingsError
from honeydue.config.loading.parsing import parse
from honeydue.config.models import other_databases
from honeydue.config.models.other_databases import Address
from honeydue.config.models.service_config import ALL
from honeydue.config.models.services import Service
from honeydue.config.models.settings import Settings
from honeydue.release.history.revision import Revision
from honeydue.release.planning import targets
from honeydue.release.planning.advice import Step
from honeydue.release.planning.dangers import Danger, DangerKind
from honeydue.release.planning.diff import Diff
from honeydue.release.planning.plan import Plan

# Backups that end


def find_deploy_dangers(diff: Diff) -> Iterator[Danger]:
    """Yield a danger for each database whose backups a deploy will end.

    The hotfix after a failed rollback or rebuild is not blamed for what that run would have ended.
    """
    current = targets.should_run(diff.history)
    if not current or targets.unfinished_rebuild(diff.history):
        return
    for name in _find_ended_backups(diff, current):
        keep = f"to keep its backups, keep the secret {name} and database.others.{name}: true"
        yield Danger(DangerKind.REMOVED_SAFEGUARD, _describe_the_end(name), Step(keep))


def warn_of_ended_backups(plan: Plan) -> Iterator[tuple[str, str]]:
    """Yield the summary's lines about the backups that end, unless that is a danger."""
    if not plan.history.deployed:
        return
    dangers = [danger.text for danger in plan.dangers]
    for name in _find_ended_backups(plan.diff, plan.history.deployed):
        if _describe_the_end(name) not in dangers:
            yield "warning", _describe_the_end(name)
            yield "", f"If a service still uses it, see afterwards: {suggest.ops('status')}"


def _describe_the_end(name: str) -> str:
    return f"the database of {name} will no longer be backed up"


def _find_ended_backups(diff: Diff, before: Revision) -> list[str]:
    """Return the secrets that a revision backs up, and that no new backup takes over from."""
    config = diff.history.config_of(diff.history.release_of(before))
    # The removal of all backups is a danger of its own.
    if not (read_infrastructure(config).lists_other_databases and diff.settings.database.backups):
        return []
    if not (old := _parse_if_valid(diff.settings.stack, config)):
        return []
    backed_up, remaining = map(other_databases.find_backed_up, (old, diff.settings))
    covered = set(map(Address.of, [diff.settings.direct_connection, *remaining.values()]))
    added = [remaining[name] for name in remaining.keys() - backed_up.keys()]
    ended = []
    for name, connection in backed_up.items():
        if name in remaining or Address.of(connection) in covered:
            continue
        if not any(other_databases.is_same(connection, other) for other in added):
            ended.append(name)
    return ended


# Migrations that stay


def describe_backup(plan: Plan, run: Revision) -> str:
    """Return a sentence about the backup from before a run's migration.

    The history has only the main database's backup. An identity server, even with `secrets: all`,
    may have migrated another database, whose backup may have failed.
    """
    settings = _settings_of(plan, run)
    migrating = _find_migrating(plan, run, settings)
    separate = [service for service in migrating if not _is_the_application(service)]
    if settings.database.backups and databases.list_other_databases(separate, settings):
        return f"To find each database's backup from before it: {suggest.ops('database')}"
    return f"Backup {run.backup} preceded it" if run.backup else "No backup preceded it"


def _is_the_application(service: Service) -> bool:
    """Return True for the operator's own code, which also gets secrets that it does not use."""
    return bool(service.build and not service.build.path) and service.secrets == ALL


def describe_kept_data(plan: Plan, target: Revision) -> Iterator[tuple[str, str]]:
    """Yield the summary's lines about other databases that may have migrated since `target`.

    A switch replaces only the main database, so these lines apply to it too.
    """
    first = next(run for run in plan.history.ancestry(target) if not run.source)
    # Validating settings is slow, so the runs that share theirs are taken together. Those whose
    # release is no longer kept all get the plan's settings.
    runs_by_release: dict[int | None, list[Revision]] = {}
    for run in plan.history.revisions:
        if run.number > first.number and run.has_started and not run.source:
            release = run.release if run.release in plan.history.releases else None
            runs_by_release.setdefault(release, []).append(run)

    names: set[str] = set()
    for runs in runs_by_release.values():
        settings = _settings_of(plan, runs[0])
        migrating: dict[str, Service] = {}
        for run in runs:
            migrating |= {service.name: service for service in _find_migrating(plan, run, settings)}
        names.update(databases.list_other_databases(list(migrating.values()), settings))
    if names:
        listed = ", ".join(sorted(names))
        yield "data", f"other databases keep today's data, with any later migration: {listed}"
        yield (
            "",
            "The main database's backups do not include them: docs/database.md#other-databases",
        )


def _find_migrating(plan: Plan, run: Revision, settings: Settings) -> list[Service]:
    """Return the services whose `preDeploy` ran, or whose image differs from the parent's.

    A new image may migrate at startup.
    """
    before = next((old.images for old in plan.history.revisions if old.number == run.parent), {})
    return [
        service
        for name, service in settings.services.items()
        if name in run.migrations or run.images.get(name) != before.get(name)
    ]


def _settings_of(plan: Plan, run: Revision) -> Settings:
    """Return the run's own settings, or the plan's if those are no longer kept or are invalid."""
    if release := plan.history.releases.get(run.release):
        config = plan.history.config_of(release)
        return _parse_if_valid(plan.settings.stack, config) or plan.settings
    return plan.settings


def _parse_if_valid(stack: str, config: Config) -> Settings | None:
    try:
        return parse(stack, config)
    except SettingsError:  # Another version has stored it.
        return None
