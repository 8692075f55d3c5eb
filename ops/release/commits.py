"""Which commit a deploy writes into the settings."""

from __future__ import annotations

from collections.abc import Sequence

from honeydue.config import services
from honeydue.config.changes import SERVICES, value
from honeydue.errors import OpsError
from honeydue.images import build
from honeydue.images.checkout import Checkout
from ops.pulumi.stack import Stack
from ops.terminal import say


def choose_commits(stack: Stack, service: str, wanted: str | None) -> dict[str, str]:
    """Return setting → commit, for the repository of `service` or else the application's.

    Without `wanted`, that is the checked-out commit. So it is for a new row that has none yet.
    """
    config = stack.settings.written()
    table = stack.settings.services
    if service and service not in table:
        raise OpsError(f"{SERVICES} has no row {service}", f"take one of {', '.join(table)}")
    repository = table[service].repository if service else ""
    rows = services.built(table)
    own = [Checkout(stack.folder, config, row) for row in rows if row.repository == repository]
    commits = _chosen_commits(own, wanted)
    for checkout in (Checkout(stack.folder, config, row) for row in rows):
        if checkout.commit_setting not in commits and not value(config, checkout.commit_setting):
            commits[checkout.commit_setting] = checkout.short("HEAD")
    return commits


def _chosen_commits(checkouts: Sequence[Checkout], wanted: str | None) -> dict[str, str]:
    if wanted and not checkouts:
        what = f"there is nothing to build from {wanted}: no such row has a build"
        raise OpsError(what, "run the same without a commit, or name a row with --service")
    commits = {checkout.commit_setting: checkout.short(wanted or "HEAD") for checkout in checkouts}
    if checkouts and not wanted:
        for warning in build.left_out(str(checkouts[0].folder)):
            say(warning, "yellow")
    return commits
