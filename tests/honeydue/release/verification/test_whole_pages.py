"""What a `pulumi up` of the real program does about a site whose page lacks its script."""

from __future__ import annotations

import pytest

from honeydue.config.operation import NO_VERIFY
from honeydue.diagnostics import urls
from honeydue.errors import OpsError
from tests.support.fake_rollout import FakeRollout
from tests.support.program import cluster_with, rerun, run
from tests.support.sample import Change, config, with_service

pytestmark = pytest.mark.usefixtures("vendors")

PASSWORD = (
    config("secrets.USERS", "anna:{SHA}abc="),
    with_service("admin", middlewares=[{"basicAuth": {"secret": "USERS"}}]),
)


@pytest.fixture
def shown(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    lines: list[str] = []
    for level in ("info", "warn"):
        monkeypatch.setattr(f"pulumi.log.{level}", lambda line, **_: lines.append(line))
    return lines


def site(*changes: Change, folder: str = "/_next/static", new: str = "ok") -> FakeRollout:
    cluster = cluster_with(run(*changes))
    cluster.sites["admin"], cluster.behaviours["admin"] = folder, new
    return cluster


def deploy(monkeypatch: pytest.MonkeyPatch, cluster: FakeRollout, *changes: Change) -> None:
    cluster.own_the_clock(monkeypatch, urls)
    new_pods = with_service("admin", cpu="90m")
    rerun(monkeypatch, *changes, new_pods, state=run(*changes), cluster=cluster)


@pytest.mark.parametrize("changes", [(), PASSWORD], ids=["public", "behind a password"])
def test_an_image_without_its_files_is_rejected_at_the_canary(
    monkeypatch: pytest.MonkeyPatch, changes: tuple[Change, ...]
) -> None:
    cluster = site(*changes, new="lacks-assets")
    old_pods = cluster.deployments["admin"].ready_pods()
    with pytest.raises(OpsError, match=r"(?s)canary was rejected.*needs /_next/static/v2\."):
        deploy(monkeypatch, cluster, *changes)
    assert cluster.deployments["admin"].ready_pods() == old_pods
    assert any(line.endswith("asked for admin.myhoneydue.com/") for line in cluster.timeline)


@pytest.mark.parametrize("has_a_canary", [True, False])
def test_without_a_result_from_the_canary_the_smoke_test_rejects_it(
    monkeypatch: pytest.MonkeyPatch, shown: list[str], has_a_canary: bool
) -> None:
    cluster = site(new="lacks-assets")
    cluster.reaches_pods = False
    if not has_a_canary:
        monkeypatch.setenv(NO_VERIFY, "1")
    with pytest.raises(OpsError, match=r"smoke test failed: .*needs /_next/static/v2\."):
        deploy(monkeypatch, cluster)
    assert ("could not reach the canary" in str(shown)) == has_a_canary


def test_a_page_that_was_already_broken_does_not_block_a_release_and_is_not_called_healthy(
    monkeypatch: pytest.MonkeyPatch, shown: list[str]
) -> None:
    cluster = site(new="lacks-assets")
    cluster.deployments["admin"].make_all_pods("lacks-assets")
    with pytest.raises(OpsError, match=r"runs revision 2 .*attention.\n +admin +FAILING"):
        deploy(monkeypatch, cluster)
    assert "as it did before: the page needs" in str(shown)


@pytest.mark.parametrize(
    ("changes", "folder", "advice"),
    [
        ((), "/_next/static", None),
        ((), "/assets", "set honeydue:services.admin.assets to [/_next/static, /assets]"),
        (PASSWORD, "", "into a folder, and list that in honeydue:services.admin.assets"),
    ],
)
def test_the_ending_names_the_assets_that_a_site_needs(
    monkeypatch: pytest.MonkeyPatch,
    shown: list[str],
    changes: tuple[Change, ...],
    folder: str,
    advice: str | None,
) -> None:
    deploy(monkeypatch, site(*changes, folder=folder), *changes)
    assert "runs revision 2 (237c6b8)." in shown[-1]
    assert advice in shown[-1] if advice else "assets" not in shown[-1]
