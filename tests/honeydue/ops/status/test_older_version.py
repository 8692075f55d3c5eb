"""`ops status` reports that a clone with an older version has applied the last revision."""

import json
from typing import Any

import pytest

from honeydue.release.history import store
from tests.support.fake_night import Night
from tests.support.fake_production import FakeProduction


def rewrite_the_log(prod: FakeProduction, packages: list[str]) -> dict[str, Any]:
    (entry,) = (item for item in prod.pulumi.resources if item["urn"].endswith(f"::{store.LOG}"))
    log: dict[str, Any] = entry["outputs"]["input"]
    revisions = zip(map(json.loads, log["revisions"]), packages, strict=True)
    log["revisions"] = [json.dumps(run | {"package": package}) for run, package in revisions]
    return log


def older_version(prod: FakeProduction) -> list[dict[str, Any]]:
    return [found for found in prod.findings() if found["symptom"] == "older version"]


@pytest.mark.parametrize(
    ("packages", "is_reported"),
    [(["5.0.0", ""], True), (["5.1.0", "5.0.0+abc"], True), (["", "5.0.0"], False)],
)
def test_it_is_older_than_an_earlier_revisions(
    prod: FakeProduction, packages: list[str], is_reported: bool
) -> None:
    prod.deploy("bbbbbbb", "aaaaaaa")
    rewrite_the_log(prod, packages)
    assert bool(older_version(prod)) == is_reported


def test_version_4_has_rewritten_the_log_without_any_version(prod: FakeProduction) -> None:
    del rewrite_the_log(prod, [""])["format"]
    (finding,) = older_version(prod)
    assert finding["fix"].endswith("ops repair")


def test_the_fix_ends_the_warning(prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> None:
    night = Night(prod, monkeypatch)
    prod.edit({"honeydue:release": night.commit()})
    night.pulumi_up()
    del rewrite_the_log(prod, [""])["format"]
    assert prod.stack.history().was_left_by_an_older_version

    assert night.ops("repair --yes")[0] == 0

    assert not prod.stack.history().was_left_by_an_older_version
