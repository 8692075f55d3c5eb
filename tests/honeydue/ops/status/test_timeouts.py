"""Whether `ops status` blames a dead node or the release for a URL that fails."""

from typing import NoReturn

import httpx
from werkzeug.wrappers import Response

from tests.support.fake_production import HOST, FakeProduction


def time_out(*_: object) -> NoReturn:
    raise httpx.ReadTimeout("timed out")


def blames_the_release(prod: FakeProduction) -> bool:
    return any(found["fix"] for found in prod.findings() if HOST in found["about"])


def test_a_dead_node_explains_only_a_timeout_and_only_while_in_dns(prod: FakeProduction) -> None:
    prod.deploy("aaaaaaa", "bbbbbbb")
    prod.crash("honeydue-2")
    prod.network.apps[HOST] = Response(status=500)
    assert blames_the_release(prod)

    prod.network.apps[HOST] = time_out
    assert not blames_the_release(prod)

    prod.park("honeydue-2")
    assert blames_the_release(prod)
