"""Hooks for moving from a manually built cluster. The defaults assume that there is none.

While the ops/moving package exists, cli.py replaces `current` with its implementation.
"""

from __future__ import annotations

from collections.abc import Iterable

from honeydue.clients.cluster import Cluster
from honeydue.clients.diagnosis import Fact, Finding
from honeydue.config.services import Services
from honeydue.errors import OpsError
from honeydue.release.drift import Expected, as_declared
from ops.pulumi.stack import Stack

# ruff: noqa: ARG002 - a subclass needs the arguments


class OldCluster:
    def take_over(self, stack: Stack, kubeconfig: str) -> None:
        """Write settings that reproduce the old cluster's workloads."""
        raise OpsError(
            "--from is unavailable because ops/moving was deleted",
            "rerun the command without --from",
        )

    def report(self, stack: Stack, kubeconfig: str) -> str:
        """Return a report of the parts of the old cluster that the settings do not cover."""
        return ""

    def unfinished_move(self, stack: Stack) -> str:
        """Return the command that resumes an unfinished move, or "" if there is none."""
        return ""

    def expected(self, stack: Stack, cluster: Cluster) -> Expected:
        """Return a function that adjusts manifests, so that a move is not reported as drift."""
        return as_declared

    def check(
        self, stack: Stack, cluster: Cluster | None, services: Services
    ) -> Iterable[Fact | Finding]:
        """Return the facts and findings about the move, for `ops status`."""
        return ()


current = OldCluster()
