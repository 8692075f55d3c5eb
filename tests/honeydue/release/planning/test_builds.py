"""What a run tells its builds about the scan."""

from __future__ import annotations

import pytest

from honeydue.config.operation import NO_SCAN, Deploy, Operation, Rebuild, Repair
from tests.support.releases import FIRST, after, edited


@pytest.mark.parametrize(
    ("operation", "scan"),
    [
        (Deploy(), "required"),
        (Repair(), "required"),
        (Rebuild(from_file=True), "advisory"),
        (Deploy(skipped=[NO_SCAN]), "skipped"),
        (Rebuild(skipped=[NO_SCAN]), "skipped"),
    ],
)
def test_the_scan_follows_the_operation(operation: Operation, scan: str) -> None:
    assert after({}).plan_for(operation, edited(FIRST, {"release": "bbbbbbb"})).scan == scan
