"""Plans a Pulumi update against the live cluster, and gets consent for dangerous changes."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

from honeydue.errors import OpsError, UnreachableError
from honeydue.release import drift
from honeydue.release.begin import with_live_revisions
from honeydue.release.history import Action, History
from honeydue.release.planning.dangers import Danger
from honeydue.release.planning.plan import Plan
from ops.cluster import old_cluster
from ops.pulumi.stack import Stack
from ops.terminal import say


@dataclass(frozen=True)
class Live:
    """A stack's release history, and the Kubernetes objects that differ from Pulumi's state.

    The Pulumi program reads the same data, so `ops` can use it to predict what an update will do.
    """

    history: History
    drifts: Sequence[drift.Drift] = ()

    @staticmethod
    def of(stack: Stack) -> Live:
        """Read the stack's release history and drift from Pulumi's state and the live cluster.

        If the cluster is unreachable, return the history from Pulumi's state, with no drift.
        """
        history = stack.releases()
        if not history.revisions or "adminKubeconfig" not in stack.outputs():
            return Live(history)
        cluster = stack.connect()
        expected: drift.Expected = drift.unmodified
        with suppress(OpsError):  # A rollback must work with a broken settings file.
            expected = old_cluster.current.expected(stack, cluster)
        try:
            drifts = drift.compare(cluster, stack.backend.state()["resources"], expected)
            return Live(with_live_revisions(history, cluster), drifts)
        except UnreachableError:
            return Live(history)

    def plan(self, stack: Stack, command: Action | None = None) -> Plan:
        """Return what `pulumi up` would deploy, given this stack's settings file."""
        return Plan(self.history, stack.settings.checked(), self.drifts, command=command)

    def require_unchanged(self, stack: Stack) -> None:
        """Raise OpsError if the release history or the drift has changed since it was read.

        The plan that the operator confirmed would then be out of date.
        """
        stack.forget()
        now = Live.of(stack)
        if now.history != self.history or now._drifted_fields != self._drifted_fields:
            what = "nothing was changed: the stack has been modified since the plan was shown"
            raise OpsError(what, "rerun the command")

    @property
    def _drifted_fields(self) -> dict[str, Sequence[str]]:
        return {one.name: one.fields for one in self.drifts}


def show_dangers(dangers: Sequence[Danger]) -> None:
    for danger in dangers:
        say(f"DANGER: {danger.text}", "red")


def require_consent(dangers: Sequence[Danger], *, allowed: bool, fix: str) -> None:
    """Print each dangerous change. Raise OpsError if there is one and `allowed` is False."""
    show_dangers(dangers)
    if dangers and not allowed:
        raise OpsError("nothing was changed: the changes marked DANGER need your approval", fix)


def ways_to_proceed(dangers: Sequence[Danger], command: str) -> str:
    """Return advice for an operator whose command was refused because of dangerous changes.

    The advice lists the safe alternatives first, then `command` with --allow-danger added.
    """
    alternatives = dict.fromkeys(danger.alternative for danger in dangers if danger.alternative)
    return "\n       ".join([*alternatives, f"to proceed anyway: {command} --allow-danger"])
