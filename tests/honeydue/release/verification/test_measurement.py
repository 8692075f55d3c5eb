"""The measurement that `ops` begins before Pulumi has started."""

import threading
from collections.abc import Callable
from concurrent.futures import CancelledError

import httpx
import pytest

from honeydue.local.waiting import no_report
from honeydue.release.verification import expectations, smoke_test
from honeydue.release.verification.measurement import Measurement
from tests.support.fake_rollout import FakeRollout
from tests.support.releases import FIRST, after, edited

PATHS = {"services.api.smokeTest": ["/api/tasks/"]}


def serve(monkeypatch: pytest.MonkeyPatch, status: Callable[[], int]) -> None:
    """Respond to every public URL, on a simulated clock."""
    FakeRollout().own_the_clock(monkeypatch, smoke_test)
    monkeypatch.setattr("socket.getaddrinfo", lambda *_, **__: [(2, 1, 6, "", ("192.0.2.1", 443))])
    monkeypatch.setattr(httpx.HTTPTransport, "handle_request", lambda *_: httpx.Response(status()))


@pytest.fixture
def plan():
    return after(PATHS).plan(edited(FIRST, PATHS | {"release": "bbbbbbb"}))


def test_it_has_the_same_evidence_as_a_measurement_in_the_program(monkeypatch, plan):
    serve(monkeypatch, lambda: 200)
    with Measurement(plan, set(), has_dead_nodes=False) as measurement:
        early = measurement.result(no_report)
    assert early == expectations.measure(plan, set(), no_report, has_dead_nodes=False)
    assert max(counts.requests for counts in early.failures_before.values()) == 20


def test_its_requests_end_with_an_update_that_was_refused(monkeypatch, plan):
    has_ended = threading.Event()
    serve(monkeypatch, lambda: 500 if has_ended.wait(60) else 200)
    with Measurement(plan, set(), has_dead_nodes=False) as measurement:
        pass
    has_ended.set()
    with pytest.raises(CancelledError):
        measurement.result(no_report)
