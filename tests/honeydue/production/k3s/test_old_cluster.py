"""Test the program on a cluster whose Traefik is too old for today's values."""

from __future__ import annotations

from dataclasses import replace

import pytest

from honeydue.clients.pulumi.state import ROOT
from honeydue.config.operation import Deploy, Operation, Rollback
from honeydue.errors import NodeError
from honeydue.production.kubernetes.provider import DECLARED_SPEC
from tests.support.fake_cluster import node
from tests.support.fake_pulumi import urn
from tests.support.program import cluster_with, rerun, run
from tests.support.recording import Recording

pytestmark = pytest.mark.usefixtures("vendors")


def preview(monkeypatch: pytest.MonkeyPatch, operation: Operation, version: str) -> Recording:
    state = list(run())
    outputs = {"adminKubeconfig": "the fake cluster's"}
    state.append(replace(state[0], type=ROOT, urn=urn(ROOT, "honeydue-prod"), outputs=outputs))
    cluster = cluster_with(state)
    cluster.listed = {"honeydue-1": node("honeydue-1")}
    cluster.listed["honeydue-1"]["status"]["nodeInfo"]["kubeletVersion"] = version
    return rerun(monkeypatch, preview=True, state=state, operation=operation, cluster=cluster)


def test_plain_pulumi_is_refused_too(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(NodeError, match=r"(?s)v1\.35\.7.*ops nodes upgrade"):
        preview(monkeypatch, Deploy(), "v1.35.7+k3s1")


@pytest.mark.parametrize(("version", "ignored"), [("v1.36.3", ("spec",)), ("v1.36.4", ())])
def test_a_rollback_keeps_the_values_of_an_old_traefik(
    monkeypatch: pytest.MonkeyPatch, version: str, ignored: tuple[str, ...]
) -> None:
    recording = preview(monkeypatch, Rollback(revision=1), f"{version}+k3s1")
    (config,) = recording.all("HelmChartConfig")
    assert config.ignore_changes == ignored
    has_the_new_values = DECLARED_SPEC in config.inputs["metadata"]["annotations"]
    assert has_the_new_values != bool(ignored), "a repair would apply them as drift"
