"""Test that a deploy gives Traefik time to load a changed route before the smoke test."""

from __future__ import annotations

import pytest

from honeydue.config.operation import NO_VERIFY, Deploy
from honeydue.config.timeouts import TRAEFIK_SECONDS
from tests.support import sample
from tests.support.program import cluster_with, rerun, run
from tests.support.sample import with_service

pytestmark = pytest.mark.usefixtures("vendors")


@pytest.mark.parametrize(
    ("change", "waits"),
    [
        (with_service("admin", hosts=["admin", "api/panel"]), True),
        (with_service("admin", cpu="90m"), False),
    ],
    ids=["a new route", "the same routes"],
)
def test_a_deploy_waits_for_traefik_only_after_a_route_has_changed(
    monkeypatch: pytest.MonkeyPatch, change: sample.Change, *, waits: bool
) -> None:
    cluster = cluster_with(run())
    deploy = Deploy(skipped=[NO_VERIFY])

    recording = rerun(monkeypatch, change, state=run(), operation=deploy, cluster=cluster)

    wait = f"a wait of {TRAEFIK_SECONDS} s"
    assert (wait in cluster.timeline) == waits
    if waits:
        later = cluster.timeline[cluster.timeline.index(wait) : cluster.timeline.index("log")]
        assert "a public URL is requested" in later
        routes = {ingress.name for ingress in recording.all("networking.k8s.io/v1:Ingress")}
        assert routes.isdisjoint(later)
