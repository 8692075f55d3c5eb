from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.ops.moving.two_clusters import TwoClusters
from tests.support.fake_production import FakeProduction
from tests.support.redis import LocalRedis


@pytest.fixture
def clusters(prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> TwoClusters:
    """Provide both clusters of an application without Redis, which is faster to move."""
    both = TwoClusters(prod, monkeypatch)
    both.start_before_the_move()
    return both


@pytest.fixture
def moved(prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> TwoClusters:
    """Provide a finished move: the new cluster has the users and runs the worker."""
    both = TwoClusters(prod, monkeypatch)
    both.start_after_the_move()
    return both


@pytest.fixture
def with_redis(
    prod: FakeProduction, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[TwoClusters]:
    with LocalRedis(tmp_path / "old") as old, LocalRedis(tmp_path / "new") as new:
        both = TwoClusters(prod, monkeypatch, (old, new))
        both.start_before_the_move()
        yield both
