"""Reads the pings that a rehearsal's heartbeat has sent."""

import time

from rehearsal.clouds.healthchecks import FakeHealthchecks
from rehearsal.home import Home
from tests.e2e.setups import set_constant
from tests.support.operator import Operator


def alerts_since(operator: Operator, since: float) -> list[str]:
    pings = FakeHealthchecks(Home(operator.home).clouds).pings("urgent", since)
    assert pings, "the heartbeat sent no ping"
    return [ping.text for ping in pings if not ping.is_success]


def wait_for_ping(operator: Operator, *words: str, check: str = "urgent") -> str:
    """Return the latest ping as soon as it contains these words."""
    healthchecks, started_at = FakeHealthchecks(Home(operator.home).clouds), time.time()
    while True:
        pings = healthchecks.pings(check)
        text = pings[-1].text if pings else ""
        if all(word in text for word in words):
            print(f"after {time.time() - started_at:.0f} s: {text}")
            return text
        assert time.time() - started_at < 300, text or "the heartbeat sent no ping"
        time.sleep(1)


def shorten_the_interval(operator: Operator) -> None:
    """Call this before the first deploy. A normal deploy may then raise an alert."""
    set_constant(operator, "honeydue.production.alerts.monitor.INTERVAL_SECONDS", 15)
    set_constant(operator, "honeydue.production.alerts.healthchecks.PING_GAP_SECONDS", 1)
