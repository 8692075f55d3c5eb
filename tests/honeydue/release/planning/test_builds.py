"""What a run tells its builds about the scan."""

from __future__ import annotations

from typing import Any

import pytest

from honeydue.release.planning.builds import images_args
from tests.support.releases import FIRST, after, edited

NEW = edited(FIRST, {"release": "bbbbbbb"})


def test_the_deployed_images_are_the_historys_or_else_the_imported_ones() -> None:
    imported = {"api/inherited/0123456789": "sha256:" + "0" * 64}
    with_import = edited(NEW, {"images": imported})
    assert images_args(after().plan(with_import)).deployed == imported
    production = after({})
    deployed = production.history.releases[1].digests
    assert images_args(production.plan(with_import)).deployed == deployed


@pytest.mark.parametrize(
    ("options", "scan", "advice"),
    [
        ({}, "required", "HONEYDUE_NO_SCAN=1 pulumi up"),
        ({"command": "ops deploy bbbbbbb"}, "required", "ops deploy bbbbbbb --no-scan"),
        ({"action": "rebuild"}, "advisory", "HONEYDUE_NO_SCAN=1 pulumi up"),
        ({"no_scan": True}, "skipped", "HONEYDUE_NO_SCAN=1 pulumi up"),
    ],
)
def test_the_scan_and_its_skip_follow_the_operation(
    options: dict[str, Any], scan: str, advice: str
) -> None:
    args = images_args(after({}).plan(NEW, **options))
    assert (args.scan, args.how_to_skip) == (scan, advice)
