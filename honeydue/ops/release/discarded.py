"""Finds the undeployed edits that a rollback would drop when it rewrites the stack file.

Most settings are easy to set again. A secret may have no other copy, and without `stopped` the
services would start, so those two need the operator's consent.
"""

from collections.abc import Sequence

from honeydue.advice import rerun
from honeydue.config import changes
from honeydue.errors import OpsError
from honeydue.ops.pulumi.stack import Stack
from honeydue.ops.release import encrypted_since
from honeydue.release.planning.dangers import Danger, DangerKind, build_refusal
from honeydue.release.planning.plan import Plan
from honeydue.release.planning.targets import unfinished_rollback


def find_dangers(stack: Stack, plan: Plan) -> list[Danger]:
    """Return a danger for each undeployed secret or stop that `write_rollback` would overwrite."""
    if plan.action != "rollback" and not unfinished_rollback(plan.history):
        return []
    try:
        file = stack.settings.decrypted()
        wanted = encrypted_since.with_release(file, plan.release.settings, plan.history)
    except (OpsError, OSError):  # Then it will not be written either.
        return []
    lost = []
    deployed = plan.history.releases_of(plan.history.kept)
    for path in changes.difference(file, wanted):
        used = [changes.value(release.settings, path) for release in deployed]
        if path.startswith(changes.ENCRYPTED) and changes.value(file, path) not in (None, *used):
            lost.append(changes.short_name(path))
    # If a deploy has applied the stop or has tried to, the plan itself deals with that.
    applied = [*plan.history.in_use, plan.settings.config]
    if changes.is_site_stopped(file) and not any(map(changes.is_site_stopped, applied)):
        lost.append(f"{changes.short_name(changes.STOPPED)}, and the services will run")
    return [
        Danger(DangerKind.DISCARDED_SECRET, f"the stack file will lose its new value of {what}")
        for what in lost
    ]


def require_no_others(stack: Stack, plan: Plan, shown: Sequence[Danger]) -> None:
    """Raise OpsError if an edit or a `git pull` during the prompt has added to the `shown` ones."""
    stack.settings.clear_outdated_cache()
    if added := [danger for danger in find_dangers(stack, plan) if danger not in shown]:
        file = stack.settings.file.name
        raise build_refusal(added, rerun(f"{file} has changed meanwhile, so"))
