"""What several log lines mean together. kubernetes/test_traefik.py classifies single lines."""

from __future__ import annotations

import json

import pytest
from hypothesis import example, given, strategies

from honeydue.diagnostics.traffic import percentile
from honeydue.health import requests
from honeydue.health.requests import Request
from tests.support import sampling


def logged(status: int, path: str, seconds: float = 0.05, minute: int = 2) -> list[Request]:
    entry = {"StartUTC": f"2026-12-01T03:0{minute}:00Z", "ServiceAddr": "pod:80"}
    fields = {"DownstreamStatus": status, "Duration": seconds * 1e9, "RequestPath": path}
    return list(requests.read_access_log(f"not a request\n{json.dumps(entry | fields)}"))


def classified(log: list[Request]) -> list[Request]:
    return requests.with_long_polls(log, requests.long_polls(log))


def test_a_pod_is_not_blamed_for_its_predecessor_and_no_query_is_kept() -> None:
    pod = {"metadata": {"creationTimestamp": "2026-12-01T03:01:00Z"}, "status": {"podIP": "pod"}}
    log = logged(500, "/old", minute=0) + logged(500, "/a?token=secret")
    assert [request.endpoint for request in requests.served_by([pod], log)] == ["GET /a"]


def test_long_polls_raise_no_alert_and_do_not_distort_the_percentile() -> None:
    log = classified((logged(200, "/") + logged(204, "/poll", 25) + logged(499, "/poll", 12)) * 10)
    assert requests.describe(log) == "20 requests: 0 failed, 0 slow"
    assert percentile(log, 0.95) == "50 ms"
    assert requests.has_errors(classified(log + logged(500, "/poll") * 5))


def test_a_hanging_or_crawling_service_is_not_taken_for_long_polls() -> None:
    hanging = logged(499, "/a", 30) * 7 + logged(200, "/a", 25) * 3
    crawling = [
        request for path in ("/a", "/b") for request in logged(499, path, 9) + logged(200, path, 25)
    ]
    for log in (hanging, crawling * 5):
        assert requests.has_errors(classified(log + logged(200, "/health") * 5))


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
