"""Hooks that commands call during a move from a manually built cluster (the old cluster).

The default hooks here assume that there is no old cluster. If the ops/moving package exists, cli.py
replaces `current` with that package's implementation.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from honeydue.clients.cloudflare import Record
from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.config.models.services import Services
from honeydue.diagnostics.diagnosis import Fact, Finding
from honeydue.diagnostics.urls import UrlResult
from honeydue.errors import OpsError
from honeydue.release.drift.detection import Expected, unmodified
from ops.pulumi.stack import Stack

# ruff: noqa: ARG002 - a subclass needs the arguments


class OldCluster:
    def take_over(self, stack: Stack, kubeconfig: str) -> None:
        """Import an existing cluster's workloads into the stack config, for `ops init --from`.

        This default raises OpsError. The optional ops/moving package provides the implementation.
        """
        raise OpsError(
            "--from is unavailable because ops/moving was deleted",
            "rerun the command without --from",
        )

    def report(self, stack: Stack, kubeconfig: str) -> str:
        """Describe what `ops init --from` could not import from an existing cluster.

        This default returns "". The optional ops/moving package provides the implementation.
        """
        return ""

    def unfinished_move(self, stack: Stack) -> str:
        """Return the command line that resumes an unfinished `ops move`, or else ""."""
        return ""

    def record_ids(self, stack: Stack, records: Sequence[Record]) -> set[str]:
        """Return the IDs of those DNS records that point to the old cluster during a move."""
        return set()

    def expected(self, stack: Stack, cluster: Cluster) -> Expected:
        """Return a function that adjusts declared manifests before they are checked for drift.

        `ops move` starts and stops background workers outside Pulumi. The adjustment keeps those
        changes from being reported as drift.
        """
        return unmodified

    def check(
        self, stack: Stack, cluster: Cluster | None, services: Services
    ) -> Iterable[Fact | Finding]:
        """Return what `ops status` should report about the move from the old cluster."""
        return ()

    def with_clusters(self, stack: Stack, results: Sequence[UrlResult]) -> Sequence[UrlResult]:
        """Return the results of `ops status`, each with the cluster that serves its URL."""
        return results

    def with_advice(
        self, stack: Stack, results: Sequence[UrlResult], findings: list[Finding]
    ) -> list[Finding]:
        """Return the findings of `ops status`, with the fixes that a second cluster allows."""
        return findings


current = OldCluster()
