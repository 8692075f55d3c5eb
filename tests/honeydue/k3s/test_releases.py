from __future__ import annotations

from datetime import date

import pytest

from honeydue.errors import NodeError
from honeydue.k3s.releases import check_step, end_of_life_warning

OLD = ["v1.34.6+k3s1"]
PARTLY_UPGRADED = [*OLD, "v1.35.2+k3s1"]


def test_only_the_same_and_the_next_minor_version_are_allowed() -> None:
    for running in ([], OLD, PARTLY_UPGRADED):
        check_step(running, "v1.35.2+k3s1")
    for running, wanted in (
        (OLD, "v1.36"),
        (PARTLY_UPGRADED, "v1.36"),
        (PARTLY_UPGRADED, "v1.34.6+k3s1"),
    ):
        with pytest.raises(NodeError, match=r"nodes upgrade v1\.35$"):
            check_step(running, wanted)


def test_end_of_support_is_estimated_for_an_unknown_version() -> None:
    assert not end_of_life_warning("v1.34.6+k3s1", date(2026, 10, 27))
    assert "since 2026-10-27" in end_of_life_warning("v1.34.6+k3s1", date(2026, 10, 28))
    assert not end_of_life_warning("v1.40.1+k3s1", date(2028, 6, 1))
    assert "since about October 2028" in end_of_life_warning("v1.40.1+k3s1", date(2029, 1, 1))
