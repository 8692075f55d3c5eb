"""Each API client reports what it is waiting for, so commands do not have to."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext, suppress
from typing import Final

import pytest

from honeydue.clients.cloudflare import Cloudflare
from honeydue.clients.hetzner import Hetzner
from honeydue.clients.registry import Credentials, RegistryError
from honeydue.diagnostics import urls
from honeydue.errors import OpsError
from honeydue.health.urls import UrlCheck
from honeydue.local import processes
from honeydue.local.waiting import showing_waits, waiting_for
from honeydue.ops import cli, terminal
from honeydue.ops.vendors import k3s
from tests.support.fake_cluster import FakeCluster

NOBODY: Final = "http://127.0.0.1:1"
REQUESTS: Final[dict[str, Callable[[], object]]] = {
    "the cluster": lambda: FakeCluster(listed={}).text("/api/v1/nodes"),
    "Hetzner": lambda: Hetzner("token", optional=True).servers(),
    "Cloudflare": lambda: Cloudflare("token", optional=True).zones(),
    "the registry": lambda: Credentials("registry.test", "anna", "token").request("GET", "/v2/"),
    "the public URLs": lambda: urls.check([UrlCheck("api", NOBODY)]),
    "the list of K3s releases": lambda: k3s.published("v1.36.6+k3s1"),
    "git": lambda: processes.run("git", "--version"),
}


def shown_by(request: Callable[[], object]) -> list[str]:
    lines = []

    def display(line: str) -> AbstractContextManager[None]:
        lines.append(line)
        return nullcontext()

    with showing_waits(display), suppress(OpsError, RegistryError):
        request()
    return lines


@pytest.mark.parametrize("subject", REQUESTS)
def test_a_client_reports_what_it_is_waiting_for(
    subject: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("HCLOUD_ENDPOINT", "CLOUDFLARE_BASE_URL", "HONEYDUE_REGISTRY", "HONEYDUE_K3S"):
        monkeypatch.setenv(name, NOBODY)
    assert shown_by(REQUESTS[subject]) == [f"Waiting for {subject}"]


def test_only_the_outermost_wait_is_shown() -> None:
    assert shown_by(waiting_for("the commit")(REQUESTS["git"])) == ["Waiting for the commit"]
    for step in (terminal.phase, terminal.waiting):
        assert shown_by(step("the commit is read")(REQUESTS["git"])) == []


def test_a_fast_response_prints_nothing(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(terminal, "QUIET_SECONDS", 600)
    with terminal.showing_slow_requests():
        REQUESTS["git"]()
    assert capsys.readouterr() == ("", "")


def test_a_pipe_gets_each_wait_once(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(terminal, "_after", lambda _, action: nullcontext(action()))
    with terminal.showing_slow_requests():
        for subject in ("git", "the cluster", "git", "git"):
            REQUESTS[subject]()
    assert capsys.readouterr().err == "Waiting for git …\nWaiting for the cluster …\n"


def test_a_log_gets_a_commands_own_wait_once(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(terminal, "_after", lambda _, action: nullcontext(action()))
    with terminal.showing_slow_requests():
        for _ in ("a deploy", "its rollback"):
            with terminal.waiting("Comparing"):
                pass
    assert capsys.readouterr().out == "Comparing …\n"


@pytest.mark.usefixtures("production")
def test_a_slow_response_prints_nothing_to_a_pipe_or_cron_mail(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(terminal, "QUIET_SECONDS", 0)
    assert cli.main(["releases"]) == 0
    output = capsys.readouterr()
    assert output.err == "Waiting for pulumi …\n"
    assert "Waiting" not in output.out
