"""Finds the changes in a plan that need the operator's consent. Messages contain no secrets."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from honeydue import commands
from honeydue.config import changes
from honeydue.config.alerts import is_configured
from honeydue.config.changes import DIRECT_HOST, SERVICES
from honeydue.release.history import Revision
from honeydue.release.planning.plan import Plan
from honeydue.release.release import Release, longest_prefix


class Danger(NamedTuple):
    """A risky change. `alternative` explains how to deploy without it, if that is possible."""

    text: str
    alternative: str = ""


def dangers(plan: Plan) -> list[Danger]:
    """Return the plan's risky changes, without duplicates. The first deploy has none."""
    history = plan.history
    if not history.current:
        return []
    found = [*_rolled_back_commits(plan, history.current), *_manual_changes(plan)]
    found += _live_without_a_rollout(plan)
    # A `--code-only` rollback keeps the newest live settings by definition.
    for revision in history.live[-1:] if plan.code_only else history.live:
        live = history.release_of(revision)
        found += _returning_secrets(plan, revision, changes.ENCRYPTED)
        found += _database_changes(live, plan.release)
        found += map(Danger, _lost_protections(live, plan.release))
        removed = sorted(live.hosts - plan.release.hosts)
        found += (Danger(f"host {host} will be removed") for host in removed)
    found += _removed_safeguards(plan)
    if plan.rollback_to:
        found += [*_lost_fixes(plan), *_targeted_changes(plan)]
    return [*dict.fromkeys(found)]


def _removed_safeguards(plan: Plan) -> Iterator[Danger]:
    for path, name in ((changes.BACKUPS, "database backups"), (changes.ALERTS, "alerts")):
        was_on = is_configured(plan.history.infrastructure, path)
        if was_on and not is_configured(plan.settings.config, path):
            yield Danger(f"the {name} will be removed")


def _rolled_back_commits(plan: Plan, deployed: Release) -> Iterator[Danger]:
    rolled_back = plan.history.rolled_back_commits
    for name, commit in plan.release.commits.items():
        if commit not in rolled_back:
            continue
        has_own_repository = plan.settings.services[name].repository
        running = deployed.commits.get(name) if has_own_repository else deployed.commit
        is_usable = running and running not in rolled_back
        option = f" --service {name}" if has_own_repository else ""
        command = commands.ops(f"deploy {running}{option}")
        yield Danger(
            f"commit {commit} was rolled back, and will be deployed again",
            f"to deploy only the settings: {command}" if is_usable else "",
        )


def _manual_changes(plan: Plan) -> Iterator[Danger]:
    if plan.command == "repair":  # Reverting them is its purpose.
        return
    for drift in plan.reverted_changes:
        alternative = (
            drift.adoption and f"to keep {drift.name} as it is, first run: {drift.adoption}"
        )
        yield Danger(f"a manual change to {drift.name} will be reverted: {drift}", alternative)


def _lost_fixes(plan: Plan) -> Iterator[Danger]:
    """Yield warnings about emergency fixes that will not be in effect after a rollback.

    There are two cases. A failed deploy overwrote a manual change in the cluster, and the rollback
    will not bring that change back. Or the operator stopped a service with `replicas: 0`, and the
    rollback will start the service again.
    """
    still_drifted = {drift.name for drift in plan.reverted_changes}
    for revision in plan.history.unfinished:
        names = sorted({*revision.reverted} - still_drifted)
        if names and not revision.rollback_to:
            yield Danger(
                f"{revision} reverted a manual change to {', '.join(names)}. The rollback will "
                "not restore that change"
            )
    for name in plan.settings.services:
        if plan.changes.get(f"{SERVICES}.{name}.replicas", [None])[0] == 0:
            yield Danger(f"{name} was stopped with `replicas: 0`, and will be started again")


def _targeted_changes(plan: Plan) -> Iterator[Danger]:
    for revision in reversed(plan.history.revisions):
        if revision.action != "targeted":
            break
        for name in revision.resources:
            if not name.startswith("hcloud:"):  # A rollback excludes Hetzner's resources.
                yield Danger(f"the `pulumi up --target` change to {name} will be reverted")


def _live_without_a_rollout(plan: Plan) -> Iterator[Danger]:
    """Yield warnings if `plan` undoes settings that a failed deploy may already have applied.

    Even a deploy that replaced no pod can have an effect. For example, Traefik uses a new basic
    auth password as soon as the Secret is updated. Undoing that change would make the old password
    valid again.
    """
    names = {name for one in plan.settings.services.values() for name in one.middleware_secrets}
    passwords = tuple(f"{changes.SECRETS}.{name}" for name in names)
    for revision in plan.history.unfinished:
        yield from _returning_secrets(plan, revision, passwords)


def _returning_secrets(plan: Plan, live: Revision, paths: tuple[str, ...]) -> Iterator[Danger]:
    history = plan.history
    used = (one for one in history.revisions if one.has_succeeded or one.went_live)
    earlier = history.releases_of(one for one in used if one.number < live.number)
    changed = changes.difference(history.release_of(live).settings, plan.release.settings)
    for path, new in changed.items():
        is_a_secret = path.startswith(paths) and new is not None
        if is_a_secret and any(changes.value(old.settings, path) == new for old in earlier):
            yield Danger(f"{changes.short_name(path)} will return to an earlier value")


def _database_changes(old: Release, new: Release) -> Iterator[Danger]:
    if not old.database:
        return
    if old.database != new.database:
        yield Danger(f"the database will change from {old.database} to {new.database or 'none'}")
    old_direct, new_direct = (changes.value(one.settings, DIRECT_HOST) for one in (old, new))
    old_server, new_server = (one.database.partition("/")[0] for one in (old, new))
    if old_direct and new_direct and (old_direct == new_direct) != (old_server == new_server):
        yield Danger(
            f"only one of the two database hosts will change: the application will use "
            f"{new_server}, but backups and migrations will use {new_direct}",
            f"if the servers differ, change both honeydue:database.host and {DIRECT_HOST}",
        )


def _lost_protections(old: Release, new: Release) -> Iterator[str]:
    paths = {route.partition("/")[2] for route in old.routes | new.routes}
    reported = set()
    for address in sorted(f"{host}/{path}" for host in new.hosts for path in paths):
        if route := longest_prefix(address, new.routes):
            after = new.routes[route]
            for lost in sorted(
                _protections(old, address, after.service_name) - {*after.protections}
            ):
                if (route, lost) not in reported:
                    reported.add((route, lost))
                    yield f"{address} will lose {lost}"


def _protections(release: Release, address: str, service: str) -> set[str]:
    """Return the access controls, such as basic auth, that a release applies to a URL.

    `address` is the URL's host and path. The release may not serve that address, for example if the
    host was renamed. In that case, look up the same path on each host of `service`, and return the
    controls that those routes have in common.
    """
    if route := longest_prefix(address, release.routes):
        return {*release.routes[route].protections}
    path = address.partition("/")[2]
    routes = [longest_prefix(f"{host}/{path}", release.routes) for host in release.hosts]
    exposures = [release.routes[route] for route in routes if route]
    own = [{*exposure.protections} for exposure in exposures if exposure.service_name == service]
    return set.intersection(*own) if own else set()
