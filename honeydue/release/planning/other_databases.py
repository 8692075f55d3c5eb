"""What a run means for the databases besides the main one: their backups, and their migrations."""

from collections.abc import Iterator

from honeydue import suggest
from honeydue.advice import Step
from honeydue.config.changes import Config
from honeydue.config.infrastructure import read_infrastructure
from honeydue.config.loading.messages import SettingsError
from honeydue.config.loading.parsing import parse
from honeydue.config.models import other_databases
from honeydue.config.models.other_databases import Address
from honeydue.config.models.settings import Settings
from honeydue.release.history.revision import Revision
from honeydue.release.planning import targets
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


def describe_kept_data(plan: Plan) -> Iterator[tuple[str, str]]:
    """Yield the line of a rollback's summary about the other databases, if any is listed.

    A switch replaces only the main database, so the line applies to it too.
    """
    if listed := ", ".join(sorted(plan.settings.database.others)):
        text = f"other databases keep today's data, with any later migration: {listed}"
        yield "data", f"{text}. For their own backups, see docs/database.md#other-databases"


def _parse_if_valid(stack: str, config: Config) -> Settings | None:
    try:
        return parse(stack, config)
    except SettingsError:  # Another version has stored it.
        return None
