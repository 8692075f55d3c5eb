from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.honeydue.ops.moving.two_clusters import TwoClusters
from tests.support.fake_production import FakeProduction
from tests.support.redis import LocalRedis


@pytest.fixture
def clusters(
    prod: FakeProduction, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[TwoClusters]:
    with LocalRedis(tmp_path / "old") as old, LocalRedis(tmp_path / "new") as new:
        yield TwoClusters(prod, monkeypatch, (old, new))
