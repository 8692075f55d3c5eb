"""A host may redirect a required path to another host of its service, as `www` often does."""

from __future__ import annotations

from typing import Final
from unittest import mock

import pytest
from werkzeug import Request
from werkzeug.utils import redirect
from werkzeug.wrappers import Response

from honeydue.health.urls import UrlCheck
from honeydue.ops.moving import trial
from honeydue.production.alerts import web
from rehearsal.clouds.http import Listener
from tests.support.fake_production import HOST, FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_workloads import add_access_log

WWW: Final = "www.myhoneydue.com"


@pytest.mark.parametrize(
    ("target", "main", "passes"),
    [
        (f"https://{HOST}/version?from=www", Response("1.0"), True),
        (f"https://{HOST}/version", Response(status=500), False),
        (f"https://{HOST}/version", redirect(f"https://{WWW}/version"), False),
        (f"https://{HOST}/login", Response("a form"), False),
        (f"https://{HOST}.example.com/version", Response("1.0"), False),
    ],
    ids=["it works", "it fails", "a loop", "another path", "another site"],
)
def test_a_redirect_to_the_same_path_passes_if_the_other_host_does(
    prod: FakeProduction, target: str, main: Response, passes: bool
) -> None:
    add_access_log(prod)
    prod.network.apps |= {WWW: redirect(target, 301), HOST: main}
    edits = {"services.api.hosts": ["www", "api"], "services.api.smokeTest": ["/version"]}
    FakeProgram(prod).up(edits)
    failing = [found["about"] for found in prod.findings()]
    assert (f"https://{WWW}/version" not in failing) == passes


@pytest.mark.parametrize(("old", "new"), [(200, 500), (500, 200)])
def test_a_moves_trial_follows_the_redirect_within_the_new_cluster(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch, old: int, new: int
) -> None:
    monkeypatch.setattr("honeydue.diagnostics.urls.TIMEOUT_SECONDS", 1)
    add_access_log(prod)
    edits = {"services.api.hosts": ["www", "api"], "services.api.smokeTest": ["/version"]}
    FakeProgram(prod).up(edits)
    prod.network.apps |= {
        f"standby-{WWW}": redirect(f"https://{HOST}/version", 301),
        f"standby-{HOST}": Response(status=new),
        HOST: Response(status=old),
    }
    cluster = mock.Mock(all=lambda _: [])  # The fake network has no Traefik to configure.
    results = trial.run(cluster, prod.stack.settings.checked())
    (result,) = (found for found in results if found.url == f"https://standby-{WWW}/version")
    assert result.status == new


@pytest.mark.parametrize("status", [200, 500])
def test_the_heartbeat_judges_the_other_host(status: int) -> None:
    @Request.application
    def site(request: Request) -> Response:
        if request.path == "/main":
            return Response(status=status)
        return redirect(f"https://{HOST}/version", 301)

    listener = Listener(site).start()
    url, mirrors = f"{listener.url}/version", {HOST: f"{listener.url}/main"}
    problem = web.check_url(UrlCheck("api", url, is_required=True, mirrors=mirrors))
    listener.stop()
    assert bool(problem) == (status == 500)
