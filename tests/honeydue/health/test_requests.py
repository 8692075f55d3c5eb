"""What several log lines mean together. kubernetes/test_traefik.py classifies single lines."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest
from hypothesis import example, given, strategies

from honeydue.diagnostics.traffic import group_by_service
from honeydue.health import requests
from honeydue.health.requests import Request
from tests.support import sample, sampling


def logged(status: int, path: str, seconds: float = 0.05, minute: int = 2) -> list[Request]:
    entry = {"StartUTC": f"2026-12-01T03:0{minute}:00Z", "ServiceAddr": "pod:80"}
    fields = {"DownstreamStatus": status, "Duration": seconds * 1e9, "RequestPath": path}
    return list(requests.read_access_log(f"not a request\n{json.dumps(entry | fields)}"))


def test_a_pod_is_not_blamed_for_its_predecessor_and_no_query_is_kept() -> None:
    pod = {"metadata": {"creationTimestamp": "2026-12-01T03:01:00Z"}, "status": {"podIP": "pod"}}
    log = logged(500, "/old", minute=0) + logged(500, "/a?token=secret")
    assert [request.endpoint for request in requests.served_by([pod], log)] == ["GET /a"]


def test_a_scanner_does_not_hide_paths_that_are_slow_or_hang() -> None:
    log = []
    for path in "abc":
        log += logged(200, f"/{path}", 12) * 6 + logged(499, f"/{path}", 15) * 4
        log += logged(404, f"/{path}.php")
    log = [replace(own, host="api.myhoneydue.com", client=str(n)) for n, own in enumerate(log)]
    seen = group_by_service(log, sample.settings().services)["api"]
    assert requests.describe(seen) == "33 requests: 12 failed, 18 slow, 3 refused"
    assert requests.users_get_errors(seen)


def test_a_page_that_hangs_after_a_retried_dial_has_failed() -> None:
    """Traefik 3.7.1 logged these fields. The 504 is the first attempt's."""
    entry = {"StartUTC": "2026-12-31T18:27:59Z", "ServiceAddr": "pod:80", "Duration": 7e9}
    response = {
        "DownstreamStatus": 200,
        "OriginStatus": 504,
        "downstream_Content-Type": "text/html",
    }
    (request,) = requests.read_access_log(json.dumps(entry | response))
    assert request.outcome == "failed"


ENTRY = {"StartUTC": "2026-12-01T03:00:00Z", "DownstreamStatus": 500, "Duration": 1}
FROM_THE_CLIENT = (
    *("ClientHost", "ClientUsername", "RequestHost", "RequestAddr", "RequestMethod", "RequestPath"),
    *("request_Content-Type", "request_Content-Length", "downstream_Content-Type"),
)
NASTY = strategies.sampled_from(["\x85", "\u2028", "\n", "[" * 1100, '"}', ",", json.dumps(ENTRY)])
ANY_TEXT = strategies.lists(strategies.text() | NASTY, max_size=4).map("".join)


@pytest.mark.sampled
@sampling.examples(100)
@given(
    strategies.fixed_dictionaries(dict.fromkeys(FROM_THE_CLIENT, ANY_TEXT)),
    strategies.integers(1, 999),
)
@example(dict.fromkeys(FROM_THE_CLIENT, "\x85" + "[" * 9000), 200)
def test_no_request_breaks_the_parser_or_forges_or_hides_an_entry(
    fields: dict[str, str], cut: int
) -> None:
    appended = {"ClientHost": f"{fields['ClientHost']}, 192.0.2.1"}
    line = json.dumps(ENTRY | fields | appended, ensure_ascii=False)
    other = json.dumps(ENTRY | {"ClientHost": "192.0.2.2"})
    found = list(requests.read_access_log("\n".join([line[cut:], other, line, other])))
    assert [request.client for request in found] == ["192.0.2.2", "192.0.2.1", "192.0.2.2"]
    assert {request.outcome for request in found} == {"failed"}


@pytest.mark.parametrize(
    ("address", "is_one_client"),
    [
        ("2001:db8::{}", True),
        ("192.0.2.{}, 198.51.100.1", True),
        ("2001:db8:{}::1", False),
        ("::ffff:192.0.2.{}", False),
    ],
)
def test_a_client_cannot_pass_for_several(address: str, is_one_client: bool) -> None:
    lines = [json.dumps(ENTRY | {"ClientHost": address.format(number)}) for number in range(9)]
    found = list(requests.read_access_log("\n".join(lines)))
    assert requests.users_get_errors(found) != is_one_client
