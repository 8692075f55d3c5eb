"""The entry point of this package. Only ops/cli.py imports it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from honeydue.clients.cloudflare import Record
from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.config.models.services import Services
from honeydue.diagnostics.diagnosis import Fact, Finding
from honeydue.diagnostics.urls import UrlResult
from honeydue.release.drift.detection import Expected
from ops.cluster import old_cluster
from ops.moving import checks, progress, set_up
from ops.moving.command import app
from ops.pulumi.stack import Stack

__all__ = ["app", "install"]


class _OldCluster(old_cluster.OldCluster):
    def take_over(self, stack: Stack, kubeconfig: str) -> None:
        set_up.take_over(stack, kubeconfig)

    def report(self, stack: Stack, kubeconfig: str) -> str:
        return set_up.report(stack.settings.checked(), kubeconfig)

    def unfinished_move(self, stack: Stack) -> str:
        return progress.unfinished(stack)

    def record_ids(self, stack: Stack, records: Sequence[Record]) -> set[str]:
        return checks.old_record_ids(stack, records)

    def expected(self, stack: Stack, cluster: Cluster) -> Expected:
        return progress.scaling(stack, cluster).expected

    def check(
        self, stack: Stack, cluster: Cluster | None, services: Services
    ) -> Iterable[Fact | Finding]:
        return checks.check(stack, cluster, services)

    def with_clusters(self, stack: Stack, results: Sequence[UrlResult]) -> Sequence[UrlResult]:
        return checks.with_clusters(stack, results)

    def with_advice(
        self, stack: Stack, results: Sequence[UrlResult], findings: list[Finding]
    ) -> list[Finding]:
        return checks.with_advice(stack, results, findings)


def install() -> None:
    """Make `ops init`, `repair` and `status` aware of the old cluster."""
    old_cluster.current = _OldCluster()
