from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from rehearsal.clouds.cloudflare import FakeCloudflare
from tests.ops.moving.two_clusters import TwoClusters
from tests.support.redis import LocalRedis


@pytest.fixture
def clusters(
    tmp_path: Path, cloudflare: FakeCloudflare, monkeypatch: pytest.MonkeyPatch
) -> TwoClusters:
    """Provide both clusters of an application without Redis, which is faster to move."""
    return TwoClusters(tmp_path, cloudflare, monkeypatch)


@pytest.fixture
def with_redis(
    tmp_path: Path, cloudflare: FakeCloudflare, monkeypatch: pytest.MonkeyPatch
) -> Iterator[TwoClusters]:
    with LocalRedis(tmp_path / "old") as old, LocalRedis(tmp_path / "new") as new:
        yield TwoClusters(tmp_path, cloudflare, monkeypatch, (old, new))
