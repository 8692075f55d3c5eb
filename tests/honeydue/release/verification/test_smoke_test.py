"""Test the smoke test against a real HTTP server."""

from __future__ import annotations

import time
from collections.abc import Iterator
from dataclasses import astuple, replace

import pytest
from werkzeug.utils import redirect
from werkzeug.wrappers import Request, Response

from honeydue import health
from honeydue.alerts import monitor
from honeydue.diagnostics import urls
from honeydue.diagnostics.urls import UrlCheck
from honeydue.errors import OpsError
from honeydue.release.verification import smoke_test
from rehearsal.clouds.http import Listener
from tests.support.releases import FIRST, PASSWORD, USERS, edited, settings_of

NOBODY = "http://127.0.0.1:9/"


@pytest.fixture(scope="module")
def site() -> Iterator[str]:
    @Request.application
    def respond(request: Request) -> Response:
        if request.path == "/hang":
            time.sleep(2)
        targets = {"/loop": "/loop", "/away": NOBODY, "/hang": "/200", "/login": "/200"}
        targets["/access"] = "https://team.cloudflareaccess.com/"
        if request.path in targets:
            return redirect(targets[request.path])
        return Response(status=int(request.path[1:]))

    listener = Listener(respond).start()
    yield listener.url
    listener.stop()


@pytest.mark.parametrize(
    ("path", "cause"),
    [
        ("loop", "loop"),
        ("hang", "timed out"),
        ("away", "redirects to"),
        ("500", "500"),
        ("522", "cannot reach any node"),
    ],
)
def test_an_error_fails_a_release_unless_it_was_there_before(
    site: str, monkeypatch: pytest.MonkeyPatch, path: str, cause: str
) -> None:
    monkeypatch.setattr(urls, "RESPONSE_SECONDS", 0.2 if path == "hang" else 60)
    url = f"{site}/{path}"
    responses = urls.check([UrlCheck("api", url, [302])])
    with pytest.raises(OpsError, match=f"{url}: .*{cause}"):
        smoke_test.judge(responses, [])
    assert "as it did before" in smoke_test.judge(responses, [url])[0]


def test_only_connection_failures_are_blamed_on_the_network() -> None:
    assert "was not checked" in smoke_test.judge(urls.check([UrlCheck("api", NOBODY)]), [])[0]


@pytest.mark.parametrize("status", [200, 401])
def test_a_route_with_a_password_must_ask_for_it(
    site: str, monkeypatch: pytest.MonkeyPatch, status: int
) -> None:
    guard = [{**PASSWORD[0], "path": "/staff"}]
    config = edited(FIRST, {"secrets.USERS": USERS, "services.admin.middlewares": guard})
    original_request = urls._request

    def at_the_site(url_check: UrlCheck) -> urls.UrlResult:
        return original_request(
            replace(url_check, url=f"{site}/{status if url_check.url.endswith('/staff') else 200}")
        )

    monkeypatch.setattr(urls, "_request", at_the_site)
    responses = smoke_test.check_urls(settings_of(config).services, ["admin.myhoneydue.com"])
    assert [response.error for response in responses] == ["", health.OPEN if status == 200 else ""]


@pytest.mark.parametrize(
    ("path", "is_required", "fails"),
    [("204", True, False), ("login", False, False), ("login", True, True), ("access", True, False)],
)
def test_a_required_path_must_itself_return_2xx_for_a_deploy_and_for_the_heartbeat(
    site: str, path: str, is_required: bool, fails: bool
) -> None:
    check = UrlCheck("api", f"{site}/{path}", is_required=is_required)
    (result,) = urls.check([check])
    assert (bool(result.error), bool(result.blocked)) == (fails, path == "access")
    assert bool(monitor.check_url(*astuple(check))) == fails


def test_a_required_path_behind_a_password_is_reported_as_not_checked(site: str) -> None:
    results = urls.check([UrlCheck("api", f"{site}/401", [401], is_required=True)])
    assert "was not checked" in smoke_test.judge(results, [])[0]
