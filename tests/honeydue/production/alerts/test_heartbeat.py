"""Test the heartbeat's checks with a simulated clock and an in-memory cluster."""

from __future__ import annotations

import json
import ssl
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from email.message import Message
from functools import partial
from io import BytesIO
from itertools import count, cycle, groupby
from pathlib import Path
from typing import Any, cast
from unittest import mock
from urllib.error import HTTPError, URLError

import pytest
from hypothesis import given, strategies
from werkzeug.wrappers import Response

from honeydue.advice import format_fix
from honeydue.config.versions import SUPPORTED_UNTIL
from honeydue.health.expiry import k3s_expiry
from honeydue.health.findings import ANYTHING, Finding
from honeydue.health.redis import read_redis_info, redis_problems, standby_problem
from honeydue.health.urls import UrlCheck
from honeydue.production.alerts import healthchecks, web
from honeydue.production.alerts.expiries import list_expiries
from honeydue.production.alerts.healthchecks import Alert
from honeydue.production.alerts.monitor import Monitor
from honeydue.production.k3s.kubeconfig import render_kubeconfig
from honeydue.suggest import Shell
from rehearsal.clouds.healthchecks import CHECKS, FakeHealthchecks
from rehearsal.clouds.http import Listener
from rehearsal.cluster.certificates import self_signed
from tests.honeydue.production.alerts.monitored import CONFIG, MINUTE, START, World, item
from tests.support import sampling


@pytest.fixture(autouse=True)
def sleep(monkeypatch: pytest.MonkeyPatch) -> mock.Mock:
    clock = mock.Mock()
    monkeypatch.setattr(healthchecks, "time", clock)
    return cast("mock.Mock", clock.sleep)


def node_down(world: World) -> None:
    world.objects["nodes"][0]["status"] = {}


def unavailable(world: World) -> None:
    world.objects["deployments"][0]["status"] = {}


def errors(world: World) -> None:
    world.status = 503


def restarting(world: World) -> None:
    times = dict.fromkeys(("startedAt", "finishedAt"), world.now.isoformat())
    last = times | {"exitCode": 1, "message": "s3cret"}
    world.container.update(restartCount=130, state={"waiting": {}}, lastState={"terminated": last})


def api_broken(world: World) -> None:
    world.objects["nodes"] = None


def event(world: World, reason: str) -> None:
    about: Any = {"involvedObject": {"name": "node-1"}, "lastTimestamp": world.now.isoformat()}
    world.objects["events"].append(item(reason, reason=reason, **about))


@pytest.mark.parametrize("fault", [node_down, unavailable, errors, restarting, api_broken])
def test_an_outage_and_its_recovery_are_reported_despite_a_standing_warning(
    fault: Callable[[World], None],
) -> None:
    world = World()
    event(world, "CertificateExpirationWarning")
    assert world.after(5) == [""] * 5
    fault(world)
    *early, message = world.after(3)
    assert early == ["", ""]
    assert "ops " in message.partition("fix: ")[2]
    assert "s3cret" not in message
    world.heal()
    assert world.after(3)[-1] == ""


def test_every_check_has_its_permissions() -> None:
    assert Monitor(CONFIG, World().get).problems(START) == []


@pytest.mark.parametrize("path", ["/cronjobs", "/events"])
def test_a_failed_check_for_warnings_only_warns_even_in_a_new_pod(path: str) -> None:
    world = World()
    world.forbidden = [path]
    assert world.after(3) == [""] * 3  # Missing pings would page too.
    assert "HTTP 403" in world.after(3, urgent=False)[-1]


@pytest.mark.parametrize("path", ["/nodes", "/deployments", "traefik"])
def test_a_failed_check_for_outages_pages(path: str) -> None:
    world = World()
    world.after(1)
    world.forbidden = [path]
    assert "HTTP 403" in world.after(3)[-1]


def test_a_lost_quorum_is_one_problem_however_each_request_fails() -> None:
    overloaded = HTTPError("", 503, "", Message(), BytesIO())
    failures = cycle([URLError(ssl.SSLEOFError()), TimeoutError(), overloaded])
    world = World()
    with mock.patch.object(world, "get", side_effect=failures):
        text = world.after(3)[-1]
    assert text.startswith("the cluster's API: unreachable\n")
    assert "failover cannot act" in text
    assert text.count("fix: ") == 1


def test_an_unreadable_access_log_warns_and_resolves_no_alert() -> None:
    world = World()
    world.forbidden = ["/log?"]
    (problem,) = Monitor(CONFIG, world.get).problems(START)
    assert (problem.critical, problem.hides) == (False, ANYTHING)


def test_a_hang_raises_the_alert_within_five_minutes_even_if_no_client_gives_up() -> None:
    """Cloudflare then closes each request after 100 seconds."""

    def access_log(path: str) -> str:
        if "/log?" not in path:
            return World.get(world, path)
        entries = []
        for second in range(400):
            at = world.now - timedelta(seconds=second)
            status, seconds = (499, 100) if at >= began else (200, 0)
            entry = {"ServiceAddr": "10.42.0.5:80", "StartUTC": at.isoformat()}
            entry["ClientHost"] = f"192.0.2.{second % 5}"
            if 0 <= second - seconds < 300:
                entries.append(entry | {"DownstreamStatus": status, "Duration": seconds * 1e9})
        return "\n".join(map(json.dumps, entries))

    for delay in range(0, 60, 5):
        world = World()
        began = START + timedelta(seconds=delay)
        with mock.patch.object(world, "get", access_log):
            assert "api: users get errors" in world.after(5)[-1]


def test_a_burst_of_errors_and_a_slowly_starting_singleton_raise_no_alert() -> None:
    world = World()
    world.after(1)
    errors(world)
    pings = world.after(1)
    world.heal()
    unavailable(world)
    world.container["started"] = False
    assert not any(pings + world.after(8))


def test_the_errors_of_one_client_raise_only_the_warning() -> None:
    world = World()
    world.status, world.clients = 500, 1
    assert not any(world.after(8))
    assert "one client" in world.after(3, urgent=False)[-1]


@pytest.mark.sampled
@sampling.examples(15)
@given(
    strategies.lists(
        strategies.tuples(
            strategies.sampled_from(["/log?", "/pods", "traefik", "nothing"]),
            strategies.sampled_from([OSError, RecursionError]),
        ),
        min_size=3,
        max_size=6,
    ),
    strategies.booleans(),
)
def test_invariant_22_a_failed_measurement_resolves_no_alert(
    rounds: list[tuple[str, type[Exception]]], restarts: bool
) -> None:
    def get(broken: str, error: type[Exception], path: str) -> str:
        if broken in path:
            raise error
        return World.get(world, path)

    world = World()
    errors(world)
    assert world.after(3)[-1]
    if restarts:
        world.urgent_alert = Alert()
    for broken, error in rounds:
        with mock.patch.object(world, "get", partial(get, broken, error)):
            assert world.after(1)[-1:] != [""]


def test_a_blocked_url_holds_only_its_own_alert() -> None:
    alert = Alert()
    for _ in range(3):
        alert.pings([Finding("https://a/", "fails", "", critical=False)])
    assert not any(alert.pings([], ["https://a/"]) for _ in range(9))
    assert alert.pings([], ["https://b/"])[-1][0]


def test_the_alert_for_a_dead_node_lists_the_records_to_rename() -> None:
    config = replace(CONFIG, nodes=["node-1", "node-2"], hosts=["api.test"])
    (problem,) = Monitor(config, World().get).problems(START)
    assert "api.test → node-2.api.test" in format_fix(problem.fix)
    assert format_fix(problem.fix).endswith("ops repair")


def test_an_evicted_standby_is_no_copy_on_another_node() -> None:
    info = {"slave0": "state=online,offset=1,lag=0", "master_repl_offset": "1"}
    pods = [item(name, spec={"nodeName": "a"}) for name in ("redis", "redis-standby")]
    pods.append(item("redis-standby", spec={"nodeName": "b"}, status={"phase": "Failed"}))
    assert standby_problem(info, pods)


def test_maintenance_excuses_only_a_drained_node_and_not_for_ever() -> None:
    world = World()
    world.objects["configmaps"] = [item("node-maintenance", START, data={"node-1": "reboot"})]
    node_down(world)
    assert any(world.after(3))
    world.objects["nodes"][0]["spec"] = {"unschedulable": True}
    assert not any(world.after(30))
    assert any(world.after(15))


@pytest.mark.parametrize("reason", ["CertificateExpirationWarning", "FreeDiskSpaceFailed"])
def test_a_node_event_warns_until_the_node_restarts(reason: str) -> None:
    world = World()
    event(world, reason)
    assert "fix: ops nodes" in world.after(3, urgent=False)[-1]
    event(world, "Starting")
    assert world.after(2, urgent=False) == [""]


def test_a_missed_backup_is_a_warning() -> None:
    world = World()
    world.objects["cronjobs"] = [
        item("database-backup", spec={"schedule": "30 2 * * *"}, status={})
    ]
    assert "database-backup" in world.after(3, urgent=False)[-1]


@pytest.mark.parametrize(
    ("rounds", "expected"),
    [
        pytest.param("a a", "", id="a restart reports no recovery while it rechecks"),
        pytest.param("- a a - - - a", "up", id="short problems"),
        pytest.param("- a a - a a - a - -", "up down up", id="an intermittent outage"),
        pytest.param("a ab ab ab ab", "up down", id="one incident"),
        pytest.param("a a a ab ab ab ab", "up down up down", id="a second problem"),
        pytest.param("ab ab ab a a a a a ab ab ab", "up down up down", id="a returning problem"),
    ],
)
def test_the_operator_is_notified_once_for_each_lasting_problem(rounds: str, expected: str) -> None:
    alert = Alert()
    states = [
        "up" if is_success else "down"
        for subjects in rounds.split()
        for is_success, _ in alert.pings(
            [Finding(subject, "", "", critical=False) for subject in subjects.strip("-")]
        )
    ]
    assert [state for state, _ in groupby(states)] == expected.split()


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("lost_ping", range(12))
def test_a_standing_alert_never_hides_a_new_outage(restarts: bool, lost_ping: int) -> None:
    delivered: list[tuple[bool, str]] = []
    numbers = count()

    def send(is_success: bool, text: str) -> str:
        if next(numbers) == lost_ping:
            return "HTTP 503"
        delivered.append((is_success, text))
        return ""

    alert, problems = Alert(), []
    for subject in ("worker", "node-1"):
        alert = Alert() if restarts else alert
        problems.append(Finding(subject, "down", "", critical=False))
        for _ in range(5):
            alert.report(problems, send)
    *_, (is_up, pings) = ((up, list(same)) for up, same in groupby(delivered, lambda ping: ping[0]))
    assert not is_up
    assert "node-1" in pings[0][1]  # Healthchecks notifies only of a ping that changes the state.


def test_an_updated_alert_follows_its_success_ping_after_ten_seconds(sleep: mock.Mock) -> None:
    events: list[object] = []
    sleep.side_effect = events.append

    def send(is_success: bool, _: str) -> str:
        events.append("up" if is_success else "down")
        return ""

    alert = Alert()
    for subjects in ["", "", "a", "a", "a", "ab", "ab", "ab", "ab"]:
        alert.report([Finding(subject, "down", "", critical=False) for subject in subjects], send)
    assert events[-5:] == ["down", "up", 10, "down", "down"]
    assert events.count(10) == 1


def test_a_lost_ping_does_not_silence_the_heartbeat_during_a_deploy() -> None:
    alert, send = Alert(), mock.Mock(side_effect=["", "HTTP 503", "", "", ""])
    for subjects in ([], ["api"], ["web"], ["worker"], []):
        alert.report(
            [Finding(subject, "unavailable", "", critical=False) for subject in subjects], send
        )
    assert [call.args[0] for call in send.call_args_list] == [True] * 5


def test_every_known_expiry_warns_at_least_30_days_ahead() -> None:
    pem = self_signed("test", ca=True)[0].decode()
    text = render_kubeconfig(
        servers={"a": "192.0.2.1"}, server_ca=pem, user="a", certificate=pem, key="k"
    )
    declared = list(list_expiries({"honeydue:database": {"ca": pem}}, {"operator": text}, Shell()))
    world = World()
    known = [*declared, *k3s_expiry(world.objects["nodes"], SUPPORTED_UNTIL)]
    assert len(known) == 6
    checks = Monitor(replace(CONFIG, expiries=declared), world.get)
    for expiry in known:
        for days, warns in ((90, False), (30, True), (-1, True)):
            now = datetime.fromisoformat(expiry.day).replace(tzinfo=UTC) - timedelta(days=days)
            assert (expiry.about in [problem.about for problem in checks.problems(now)]) == warns


@pytest.mark.parametrize(
    ("used", "policy", "rejections", "symptoms"),
    [
        (50, "noeviction", 1, []),
        (92, "noeviction", 1, ["nearly full"]),
        (99, "noeviction", 1, ["rejects writes"]),
        (100, "allkeys-lru", 1, []),
        (100, "volatile-lru", 2, ["rejects writes"]),
    ],
)
def test_redis(used: int, policy: str, rejections: int, symptoms: list[str]) -> None:
    info = read_redis_info(
        f"maxmemory:100\r\nused_memory:{used}\r\nmem_not_counted_for_evict:0\r\n"
        f"maxmemory_policy:{policy}\r\naof_last_write_status:ok\r\nerrorstat_OOM:count={rejections}"
        "\r\n# Keyspace\r\n"
    )
    found = redis_problems(info, {"errorstat_OOM": "count=1"})
    assert [problem.symptom for problem in found] == symptoms


@pytest.mark.parametrize(
    ("response", "urgent"),
    [
        (Response(), None),
        (Response(status=401), None),
        (Response(status=522), True),
        (Response(status=302, headers={"Location": "/"}), True),
        (Response(status=403, headers={"CF-Mitigated": "challenge"}), False),
    ],
)
def test_a_public_url(response: Response, urgent: bool | None) -> None:
    listener = Listener(response).start()
    problem = web.check_url(UrlCheck("api", listener.url, [401]))
    listener.stop()
    assert (problem and problem.critical) == urgent


def test_a_dropped_ping_is_noticed_and_its_url_stays_secret(tmp_path: Path) -> None:
    listener = Listener(FakeHealthchecks(tmp_path)).start()
    assert healthchecks.ping(f"{listener.url}/{min(CHECKS)}/", False, "down") == ""
    assert healthchecks.ping(f"{listener.url}/{'f' * 36}", True, "") == "the ping was dropped"
    listener.stop()
    assert healthchecks.ping("http://127.0.0.1:1/s3cret", True, "") == "ConnectionRefusedError"


def test_our_own_requests_do_not_dilute_failures_and_a_rollback_clears_them_without_users() -> None:
    world = World()
    world.split_checks, world.users_per_minute, world.status = 400, 3, 500
    assert "users get errors" in world.after(5)[-1]
    world.users_per_minute = 0
    assert world.after(3)[-1] == ""


def test_two_brief_scanners_do_not_page_although_no_request_follows_them() -> None:
    world = World()
    world.users_per_minute, world.clients = 0, 2
    world.after(1)
    world.log = [(world.now + MINUTE, 500)] * 40
    assert world.after(6) == [""] * 6
