"""Turns the arguments of `ops database switch` into a change of the settings."""

from __future__ import annotations

import re
from typing import Any

from honeydue import suggest
from honeydue.config.changes import DIRECT_HOST, RELEASE, SERVICES, Change, value
from honeydue.config.commits import are_same, is_among
from honeydue.errors import OpsError
from honeydue.images.checkout import Checkout
from honeydue.release.history.history import History
from honeydue.release.history.release import Release
from honeydue.release.history.revision import Revision
from honeydue.release.history.switch import Switch
from honeydue.release.planning.restore import code_to_set
from ops.pulumi.stack import Stack


def find_revision(history: History, code: str) -> Revision | None:
    """Return the revision with this number or commit, or None for another commit.

    Raises OpsError if there is no such revision, or the commit does not identify one.
    """
    releases = [run for run in history.revisions if run.release]
    if not re.fullmatch("[0-9a-f]{7,40}", code):
        for run in releases:
            if code == str(run.number) and run.release in history.releases:
                return run
        raise OpsError(
            f"{code} is neither a commit nor a revision whose release is still stored",
            f"choose a revision, or its commit: {suggest.ops('releases')}",
        )
    found = [
        run for run in releases if run.action != "switch" and is_among(code, run.commits.values())
    ]
    if not all(are_same(run.code, found[0].code) for run in found):
        numbers = ", ".join(str(run.number) for run in found)
        what = f"commit {code} was deployed with different code of other services"
        raise OpsError(what, f"specify one of the revisions {numbers}: {suggest.ops('releases')}")
    return found[-1] if found else None


def database_settings(stack: Stack, wanted: Switch) -> Change:
    """Return the change that selects the database. Raises OpsError if an address is missing."""
    has_direct_host = wanted.direct_host or stack.settings.get(DIRECT_HOST)
    if has_direct_host and bool(wanted.host) != bool(wanted.direct_host):
        given = wanted.host or wanted.direct_host
        both = wanted.model_copy(update={"host": given, "direct_host": given})
        raise OpsError(
            "another server needs both --host and --direct-host, or the application and its "
            "backups would use different servers",
            f"add the other one. If that server has no pooler: {both.command}",
        )
    host, _, port = wanted.host.partition(":")
    path = stack.settings.database_path
    change: dict[str, object] = {path("name"): wanted.name, path("host"): host}
    change[path("port")] = int(port) if port.isdecimal() else port
    change[DIRECT_HOST] = wanted.direct_host
    return {path: new for path, new in change.items() if new}


def code_settings(stack: Stack, history: History, code: str, revision: Revision | None) -> Change:
    """Return the change that selects the code. Other settings, and all secrets, are kept."""
    file = stack.settings.written()
    if not revision or revision.release not in history.releases:
        return {RELEASE: Checkout(stack.folder, file).short(code)}
    release = history.release_of(revision)
    change = code_to_set(file, release.settings)
    # The required paths belong to the code, unless the operator has just edited them.
    for name, path in _smoke_tests(stack, release).items():
        is_edited = value(file, path) != value(history.config, path)
        if not is_edited and release.images[name] != history.restorable[-1].images.get(name):
            change[path] = value(release.settings, path)
    return change


def deployed_settings(stack: Stack, release: Release) -> dict[str, Any]:
    """Return the change that gives the stack file the database and the code of this release."""
    paths = [stack.settings.database_path(part) for part in ("name", "host", "port")]
    paths += [DIRECT_HOST, *_smoke_tests(stack, release).values()]
    change = code_to_set(stack.settings.written(), release.settings)
    return change | {path: value(release.settings, path) for path in paths}


def _smoke_tests(stack: Stack, release: Release) -> dict[str, str]:
    names = [name for name in stack.settings.services if name in release.images]
    return {name: f"{SERVICES}.{name}.smokeTest" for name in names}
