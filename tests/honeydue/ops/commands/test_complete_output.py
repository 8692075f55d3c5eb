"""`ops database psql > file` and `ops run > file` write the whole output, or fail."""

from __future__ import annotations

from itertools import count
from unittest import mock

import httpx2
import pytest

from tests.support.fake_production import FakeProduction
from tests.support.fake_workloads import OneOffPods, add_database, add_deployment, log_line

FIRST, LAST = log_line("01.0", "the first row"), log_line("09.0", "the last row")
CURRENT = '<pre>\n<a href="0.log">0.log</a>\n</pre>'
ROTATED = '<pre>\n<a href="0.log">0.log</a>\n<a href="0.log.20261226-030005">…</a>\n</pre>'


@pytest.mark.parametrize("command", ["database psql", "run api -- export"])
@pytest.mark.parametrize(
    ("reads", "files", "code"),
    [
        pytest.param([FIRST + LAST], CURRENT, 0, id="complete"),
        pytest.param([LAST], ROTATED, 1, id="rotated before the first read"),
        pytest.param([FIRST + "the stream broke\n", LAST], "", 1, id="rotated between two reads"),
        pytest.param([FIRST + "the stream broke\n", FIRST * 2], "", 1, id="equal lines"),
        pytest.param(["failed to open the log\n"], CURRENT, 1, id="unreadable"),
    ],
)
def test_lost_output_is_a_failure_although_the_command_succeeded(
    prod: FakeProduction, command: str, reads: list[str], files: str, code: int
) -> None:
    add_database(prod)
    add_deployment(prod, "api")
    OneOffPods(prod)
    respond, numbers = prod.network.kubernetes, count()

    def kubelet(request: httpx2.Request) -> httpx2.Response:
        if "/nodes/honeydue-1/proxy/logs/pods/honeydue_" in request.url.path:
            return httpx2.Response(200 if files else 404, text=files)
        if request.url.path.endswith("/log"):
            return httpx2.Response(200, text=reads[min(next(numbers), len(reads) - 1)])
        return respond(request)

    prod.network.kubernetes = kubelet
    with mock.patch("time.sleep"):
        assert prod.ops(command) == code
    assert ("output may be missing" in prod.output) == bool(code)
