"""What commands ask about a cluster that was set up by hand. These answers are for no such cluster.

While ops/moving exists, cli.py puts its answers in their place.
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
        """Write the settings with which the new cluster runs the same."""
        raise OpsError("the code of the move was deleted", "run the same without --from")

    def report(self, stack: Stack, kubeconfig: str) -> str:
        """Say what the settings leave out."""
        return ""

    def unfinished_move(self, stack: Stack) -> str:
        """Return the command that brings the workers to the users, or "" when they are there."""
        return ""

    def expected(self, stack: Stack, cluster: Cluster) -> Expected:
        """Return what counts as declared while workers move."""
        return as_declared

    def check(
        self, stack: Stack, cluster: Cluster | None, table: Services
    ) -> Iterable[Fact | Finding]:
        """Return the lines of `status` about the move."""
        return ()


current = OldCluster()
