"""What Healthchecks is told of production."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from ops import cli
from ops.commands import watch
from tests.ops.healthchecks import Healthchecks, healthchecks
from tests.ops.production import Production
from tests.ops.test_status import api, node
from tests.program.fake_cluster import SILENT


@pytest.fixture
def reported(production: Production, monkeypatch: pytest.MonkeyPatch) -> Iterator[Healthchecks]:
    """Production is well."""
    production.objects(node("honeydue-1"), api(3))
    monkeypatch.setattr(watch, "AGAIN", 0)
    with healthchecks() as service:
        monkeypatch.setenv(watch.PING_URL, service.url + "/")  # as somebody may paste it
        yield service


def look() -> None:
    assert cli.main(["watch"]) == 0


def test_watch_alerts_only_when_production_is_not_well(
    production: Production, reported: Healthchecks
) -> None:
    look()
    production.unhealthy = {"aaaaaaa"}
    look()
    production.unhealthy = set()
    production.hiccups = 1
    look()
    (well, _), (fail, text), (again, _) = reported.reports
    assert (well, fail, again) == ("", "/fail", "")
    assert "no pod is ready" in text
    assert "\x1b" not in text


def test_watch_does_not_alert_for_a_silent_backend_while_users_get_answers(
    production: Production, reported: Healthchecks, monkeypatch: pytest.MonkeyPatch
) -> None:
    look()
    monkeypatch.setenv("PULUMI_BACKEND_URL", f"file://{production.folder / 'away'}")
    look()
    production.unhealthy = {"aaaaaaa"}
    look()
    _, (unknown, text), (fail, _) = reported.reports
    assert (unknown, fail) == ("/log", "/fail")
    assert "Pulumi's state: no answer" in text


def test_a_machine_that_has_never_seen_production_raises_the_alarm(
    production: Production, reported: Healthchecks, capsys: pytest.CaptureFixture[str]
) -> None:
    production.cluster.health["honeydue-1"] = SILENT
    assert cli.main(["watch", "--test"]) == 1
    assert "cannot see production" in capsys.readouterr().err
    assert reported.is_new
    look()
    assert not reported.is_new
    assert "never seen production" in reported.reports[0][1]


def test_a_test_sends_one_alarm_and_leaves_the_check_armed(reported: Healthchecks) -> None:
    assert cli.main(["watch", "--test"]) == 0
    assert [signal for signal, _ in reported.reports] == ["/fail", ""]


def test_a_report_that_does_not_arrive_is_an_error_without_the_address(
    reported: Healthchecks, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for address, why in ((f"{reported.url}0", "404"), ("http://127.0.0.1:1/ping/1", "no")):
        monkeypatch.setenv(watch.PING_URL, address)
        assert cli.main(["watch"]) == 1
        output = capsys.readouterr().err
        assert why in output
        assert watch.PING_URL in output
        assert "/ping/" not in output
