"""Chooses the commits that a deploy writes to the settings."""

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
    """Return the commits to deploy, keyed by the path of their setting.

    `wanted` is a commit in the repository of `service`, or of the application if `service` is
    empty. It defaults to HEAD. A new service that has no commit yet also gets its repository's
    HEAD.
    """
    config = stack.settings.written()
    declared = stack.settings.services
    if service and service not in declared:
        raise OpsError(
            f"{SERVICES} has no service {service}", f"choose one of {', '.join(declared)}"
        )
    repository = declared[service].repository if service else ""
    built = services.built(declared)
    own = [Checkout(stack.folder, config, one) for one in built if one.repository == repository]
    commits = _chosen_commits(own, wanted)
    for checkout in (Checkout(stack.folder, config, one) for one in built):
        if checkout.commit_setting not in commits and not value(config, checkout.commit_setting):
            commits[checkout.commit_setting] = checkout.short("HEAD")
    return commits


def _chosen_commits(checkouts: Sequence[Checkout], wanted: str | None) -> dict[str, str]:
    if wanted and not checkouts:
        what = f"cannot deploy commit {wanted}: no service is built from the selected repository"
        raise OpsError(what, "rerun without a commit, or specify a service with --service")
    commits = {checkout.commit_setting: checkout.short(wanted or "HEAD") for checkout in checkouts}
    if checkouts and not wanted:
        for warning in build.left_out(str(checkouts[0].folder)):
            say(warning, "yellow")
    return commits
