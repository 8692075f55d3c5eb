"""`ops move` must not put the users on another commit. The new cluster runs aaaaaaa."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

import pytest
from werkzeug.wrappers import Response

from tests.honeydue.ops.moving.two_clusters import TwoClusters, image_of
from tests.support.commits import Repository
from tests.support.fake_production import DECLINED, REGISTRY, FakeProduction

OURS: Final = f"sha256:{'1' * 64}"
OTHER: Final = f"sha256:{'2' * 64}"


def run_in_the_old_cluster(clusters: TwoClusters, **versions: str) -> None:
    for service, version in versions.items():
        clusters.old.pod_spec(service)["containers"][0]["image"] = image_of(service, version)


def lines(prod: FakeProduction, label: str) -> list[str]:
    return [line for line in prod.output.splitlines() if line.startswith(label)]


@pytest.mark.parametrize(
    ("version", "is_same"),
    [
        (f":{'a' * 7}{'0' * 33}", True),
        (f":aaaaaaa@{OTHER}", True),
        (f"@{OURS}", True),
        (":latest", True),
        ("", True),
        (":bbbbbbb", False),
        (f"@{OTHER}", False),
        (f":latest@{OTHER}", False),
        (":deleted", False),
    ],
)
def test_the_primary_service_needs_our_commit_as_a_tag_of_its_image(
    prod: FakeProduction, clusters: TwoClusters, version: str, is_same: bool
) -> None:
    for tag, digest in {"aaaaaaa01": OURS, "latest": OURS, "bbbbbbb": OTHER}.items():
        (prod.registry / "honeydue-api" / tag).write_text(digest)
    run_in_the_old_cluster(clusters, api=version)
    prod.refuses("move", DECLINED if is_same else "--allow-danger", ["n"])
    if not is_same:
        (danger,) = lines(prod, "DANGER")
        assert image_of("api", version) in danger
        assert "aaaaaaa" in danger


def test_the_advice_deploys_the_old_clusters_commit_and_editing_the_file_is_not_enough(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    run_in_the_old_cluster(clusters, api=":bbbbbbb", worker=":bbbbbbb")
    prod.edit({"honeydue:release": "bbbbbbb"})
    prod.refuses("move --yes", "ops deploy bbbbbbb\n")
    prod.deploy("aaaaaaa", "bbbbbbb")
    prod.refuses("move", DECLINED, ["n"])


def test_another_service_is_only_a_warning_unless_none_of_its_repository_matches(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    run_in_the_old_cluster(clusters, worker=":bbbbbbb")
    prod.refuses("move", DECLINED, ["n"])
    assert "honeydue-worker:bbbbbbb" in lines(prod, "warning")[0]

    prod.edit({"honeydue:services.web": {"build": {"path": "../web", "commit": "ccccccc"}}})
    for side in (clusters.old, clusters.new):
        side.add_deployment("web")
    run_in_the_old_cluster(clusters, web=":ddddddd")
    prod.refuses("move --yes", "ops deploy ddddddd --service web\n")
    assert len(lines(prod, "DANGER")) == 1


def test_git_decides_whether_an_old_service_would_lose_code(
    prod: FakeProduction, clusters: TwoClusters, tmp_path: Path
) -> None:
    app = Repository(tmp_path / "app")
    first, hotfix = app.commit("Begin", code="1"), app.commit("Fix the worker", code="2")
    run_in_the_old_cluster(clusters, api=f":{first}", worker=f":{hotfix}")
    prod.edit({"honeydue:app.path": str(app.folder), "honeydue:release": first})
    prod.deploy("aaaaaaa", first)
    prod.refuses("move --yes", f"{hotfix} Fix the worker\n")
    assert f"ops deploy {hotfix}\n" in prod.output

    prod.edit({"honeydue:release": hotfix})
    prod.deploy("aaaaaaa", hotfix)
    prod.refuses("move", DECLINED, ["n"])


def test_an_unreachable_registry_blocks_neither_resuming_nor_going_back(
    prod: FakeProduction, clusters: TwoClusters
) -> None:
    registry, down = prod.network.apps[REGISTRY], Response(status=502)
    prod.network.apps[REGISTRY] = down
    prod.refuses("move --yes", "--allow-danger")
    assert "registry" in lines(prod, "DANGER")[0]
    assert re.search(r"api +\S+/honeydue-api:aaaaaaa +aaaaaaa\n", prod.output)

    prod.network.apps[REGISTRY] = registry
    assert clusters.kill_a_move(after_steps=4, back=False)
    prod.network.apps[REGISTRY] = down
    clusters.move()
    run_in_the_old_cluster(clusters, api=":bbbbbbb")
    clusters.move(back=True)
    assert clusters.serving == clusters.working == {"old"}
