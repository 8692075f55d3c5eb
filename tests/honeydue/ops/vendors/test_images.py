"""Test registry pruning, and detection of running images that the registry is missing."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

import pytest
from werkzeug.utils import redirect

from honeydue.clients.registry import Credentials, find_pull_failure
from honeydue.errors import OpsError
from honeydue.ops.vendors import images
from honeydue.release.run.pruning import prune_images
from rehearsal.clouds.http import Listener
from rehearsal.registry.fake import FakeRegistry
from tests.support.fake_cluster import FakeCluster
from tests.support.fake_production import FakeProduction
from tests.support.histories import history_of
from tests.support.releases import FIRST, settings_of

CREDENTIALS: Final = Credentials("gitea.honeydue.test", "admin", "token")


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Provide the registry's contents, stored as image/tag."""
    listener = Listener(FakeRegistry(tmp_path).wsgi_app).start()
    monkeypatch.setenv("HONEYDUE_REGISTRY", listener.url)
    yield tmp_path
    listener.stop()


def digest(commit: str) -> str:
    return f"sha256:{commit.zfill(64)}"


def push(folder: Path, *commits: str) -> None:
    for image in ("honeydue-api", "honeydue-worker", "honeydue-admin"):
        for commit in commits:
            (folder / image).mkdir(exist_ok=True)
            (folder / image / commit).write_text(digest(commit))


def cluster(*commits: str) -> Any:
    """Build a cluster with one Deployment per image."""
    cluster = FakeCluster()
    for commit in commits:
        image = f"{CREDENTIALS.server}/admin/honeydue-api@{digest(commit)}"
        cluster.others[f"deployments/{commit}"] = cluster.others[f"replicasets/{commit}"] = {
            "spec": {"template": {"spec": {"containers": [{"image": image}]}}}
        }
    return cluster


def stack() -> Any:
    return SimpleNamespace(settings=SimpleNamespace(registry=lambda: CREDENTIALS))


def test_a_running_image_missing_from_the_registry_is_reported(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    push(folder, "0000001")
    assert images.lost_in_use(stack(), cluster("0000001")) == []
    (gone,) = images.lost_in_use(stack(), cluster("0000001", "0000002"))
    assert gone.endswith(f"/honeydue-api@{digest('0000002')}")
    monkeypatch.setenv("HONEYDUE_REGISTRY", "http://127.0.0.1:9")
    with pytest.raises(OpsError, match="could not check whether"):
        images.lost_in_use(stack(), cluster("0000001"))


@pytest.mark.usefixtures("folder")
def test_only_anonymous_lookups_follow_redirects(monkeypatch: pytest.MonkeyPatch) -> None:
    mirror = f"{os.environ['HONEYDUE_REGISTRY']}/v2/library/app/manifests/{digest('1')}"
    listener = Listener(redirect(mirror, 307)).start()
    monkeypatch.setenv("HONEYDUE_REGISTRY", listener.url)
    image = f"{CREDENTIALS.server}/library/app:1@{digest('1')}"
    try:
        assert find_pull_failure(image, None) == ""
        assert "HTTP 307" in find_pull_failure(image, CREDENTIALS)
    finally:
        listener.stop()


def test_prune_keeps_running_recorded_and_manually_tagged_images(folder: Path) -> None:
    commits = [f"{number:07}" for number in range(50, 0, -1)]
    push(folder, *commits, "before-migration")
    prune_images(cluster("0000007"), settings_of(FIRST), history_of(50))
    api, worker = (
        {file.name for file in (folder / f"honeydue-{service}").iterdir()}
        for service in ("api", "worker")
    )
    assert api == worker == {*commits[:30], "before-migration", "0000007"}


def test_prune_deletes_nothing_with_a_short_history(folder: Path) -> None:
    """The history is short after a rebuild without the old state."""
    push(folder, *(f"{number:07}" for number in range(50)))
    prune_images(cluster("0000002"), settings_of(FIRST), history_of(2))
    assert len(list((folder / "honeydue-api").iterdir())) == 50


def test_status_finds_a_lost_image_in_the_rehearsals_registry_whose_address_has_a_scheme(
    prod: FakeProduction,
) -> None:
    prod.network.apps["127.0.0.1"] = FakeRegistry(prod.registry).wsgi_app
    prod.edit({"docker:registryAuth[0].address": "http://127.0.0.1:5443"})
    image = f"127.0.0.1:5443/admin/honeydue-api@{digest('2')}"
    live = cluster()
    live.others["deployments/api"] = {"spec": {"containers": [{"image": image}]}}
    assert images.lost_in_use(prod.stack, live) == [image]
