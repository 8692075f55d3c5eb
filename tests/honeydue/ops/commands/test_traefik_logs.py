"""Test how `ops logs traefik` prints the requests of the access log."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta

import pytest

from honeydue.clients.kubernetes.client import SYSTEM
from honeydue.health.urls import request_headers
from tests.support.fake_cluster import ago
from tests.support.fake_production import HOST, FakeProduction
from tests.support.fake_workloads import add_log, in_state

POD = "admin-7d9f8b6c54-x2k9p"


@pytest.fixture(autouse=True)
def _pods(prod: FakeProduction) -> None:
    add_log(prod, "traefik-b7x4q")
    prod.cluster.pods[-1]["metadata"]["namespace"] = SYSTEM
    serving = in_state(POD, "admin", running={})
    serving["metadata"]["creationTimestamp"] = ago(hours=1)
    serving["status"]["podIP"] = "10.42.0.5"
    prod.cluster.pods.append(serving)


def show(prod: FakeProduction, options: str = "", *, days_ago: int = 0, **fields: object) -> str:
    """Log one request, and return the line that the command prints for it."""
    at = datetime.now(UTC) - timedelta(days=days_ago)
    entry = {
        "StartUTC": at.isoformat(),
        "Duration": 12e6,
        "DownstreamStatus": 200,
        "ServiceAddr": "10.42.0.5:8000",
        "ClientHost": "198.51.100.234",
        "RequestMethod": "GET",
        "RequestHost": HOST,
        "RequestPath": "/api/tasks/17/",
    }
    line = f"{at:%Y-%m-%dT%H:%M:%S.%fZ} {json.dumps(entry | fields)}\n"
    prod.cluster.others["traefik-b7x4q/log"] = line
    assert prod.ops(f"logs traefik {options}") == 0
    return prod.output.splitlines()[0]


def test_a_request_names_its_pod_and_fits_in_80_columns(prod: FakeProduction) -> None:
    line = show(prod)
    assert line.split()[1:] == [POD, "200", "12", "ms", "GET", "/api/tasks/17/", "198.51.100.234"]
    assert len(line) <= 80


def test_a_request_is_not_attributed_to_a_later_pod_with_the_same_address(
    prod: FakeProduction,
) -> None:
    line = show(prod, days_ago=2)
    assert POD not in line
    assert line.startswith(f"{datetime.now() - timedelta(days=2):%d %b}")
    assert "10.42.0.5" in line
    assert f"{HOST}/api/tasks/17/" in line


def test_a_request_that_reached_no_pod_shows_its_host(prod: FakeProduction) -> None:
    line = show(prod, ServiceAddr="", DownstreamStatus=404)
    assert "no pod" in line
    assert f"{HOST}/api/tasks/17/" in line


@pytest.mark.parametrize("pattern", ["x2k9p", f"{HOST}/api/tasks"])
def test_grep_finds_a_request_by_its_pod_or_its_url(prod: FakeProduction, pattern: str) -> None:
    assert POD in show(prod, f"--grep {pattern}")


@pytest.mark.parametrize("pattern", [r"\s500\s", r"x2k9p\s+500", r"^\d\d:.*GET", "^500"])
def test_grep_searches_the_line_that_is_printed(prod: FakeProduction, pattern: str) -> None:
    assert POD in show(prod, f"--grep {pattern}", DownstreamStatus=500)
    assert POD not in show(prod, r"--grep \s401\s", DownstreamStatus=500)


def test_the_note_about_older_lines_fits_in_one_line(prod: FakeProduction) -> None:
    note = show(prod, "--grep nothing")
    assert note.endswith("Older lines may be gone.")
    assert len(note) <= 80


OWN_CHECK = {"request_Content-Type": request_headers()["Content-Type"]}


@pytest.mark.parametrize("options", ["", "--since 1h"])
@pytest.mark.parametrize(
    "fields",
    [{}, {"DownstreamStatus": 307}, {"DownstreamStatus": 401, "ServiceAddr": ""}],
    ids=["ok", "redirect", "basicAuth"],
)
def test_our_own_checks_that_succeeded_are_only_counted(
    prod: FakeProduction, options: str, fields: dict[str, object]
) -> None:
    show(prod, options, **OWN_CHECK, **fields)
    assert "GET" not in prod.output
    assert "Left out 1 successful check" in prod.output
    assert "GET" in show(prod, options, **fields), "a user's request is always shown"
    assert "Left out" not in prod.output


@pytest.mark.parametrize(
    "fields",
    [
        *({"DownstreamStatus": status} for status in (401, 404, 499, 500)),
        *({"DownstreamStatus": status, "ServiceAddr": ""} for status in (404, 429, 503)),
        {"OriginStatus": 0, "downstream_Content-Length": "9"},  # The response was cut off.
    ],
    ids=str,
)
def test_our_own_checks_that_failed_are_shown(
    prod: FakeProduction, fields: dict[str, object]
) -> None:
    assert "GET" in show(prod, **OWN_CHECK, **fields)
