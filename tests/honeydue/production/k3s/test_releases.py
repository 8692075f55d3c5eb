from __future__ import annotations

from datetime import date

import pytest

from honeydue.errors import NodeError
from honeydue.production.k3s.releases import CARRIED, check_step, end_of_life_warning

OLD = ["v1.34.6+k3s1"]
PARTLY_UPGRADED = [*OLD, "v1.35.8+k3s1"]


def test_only_the_same_and_the_next_minor_version_are_allowed() -> None:
    for running in ([], OLD, PARTLY_UPGRADED):
        check_step(running, "v1.35.8+k3s1")
    for running, wanted in (
        (OLD, "v1.36"),
        (PARTLY_UPGRADED, "v1.36"),
        (PARTLY_UPGRADED, "v1.34.6+k3s1"),
    ):
        with pytest.raises(NodeError, match=r"nodes upgrade v1\.35$"):
            check_step(running, wanted)


@pytest.mark.parametrize("version", ["v1.33.13", "v1.34.9", "v1.35.6", "v1.36.2"])
def test_a_version_that_is_too_old_is_accepted_only_where_it_already_runs(version: str) -> None:
    release = f"{version}+k3s1"
    check_step([release], release)
    with pytest.raises(NodeError, match=CARRIED.sha256):
        check_step([], release)


@pytest.mark.parametrize("version", ["v1.34.10", "v1.35.8", "v1.36.4", "v1.37.0"])
def test_a_new_cluster_may_have_the_minimum_version(version: str) -> None:
    check_step([], f"{version}+k3s1")


def test_an_upgrade_to_an_early_patch_is_directed_to_the_latest_one() -> None:
    with pytest.raises(NodeError, match=r"nodes upgrade v1\.35$"):
        check_step(OLD, "v1.35.6+k3s1")
    check_step(OLD, "v1.35")


def test_end_of_support_is_estimated_for_an_unknown_version() -> None:
    assert not end_of_life_warning("v1.34.6+k3s1", date(2026, 10, 27))
    assert "since 2026-10-27" in end_of_life_warning("v1.34.6+k3s1", date(2026, 10, 28))
    assert not end_of_life_warning("v1.40.1+k3s1", date(2028, 6, 1))
    assert "since about October 2028" in end_of_life_warning("v1.40.1+k3s1", date(2029, 1, 1))
