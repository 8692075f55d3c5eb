"""What the operator reads when a vendor refuses, and which requests are sent again."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final

import httpx
import pytest
from werkzeug.wrappers import Request, Response

from honeydue.clients import registry, tools, urls
from honeydue.clients.cloudflare import Cloudflare, Record
from honeydue.clients.hetzner import Hetzner
from honeydue.clients.https import stopped_by_cloudflare
from honeydue.cloudflare.credentials import OTHER_CREDENTIALS
from honeydue.errors import OpsError
from rehearsal.clouds import cloudflare
from rehearsal.clouds.cloudflare.dialect import REFUSALS as OF_CLOUDFLARE
from rehearsal.clouds.hetzner.dialect import REFUSALS as OF_HETZNER
from rehearsal.clouds.http import Listener
from rehearsal.fakes import ZONES
from tests.clouds.faults import Fault, inject
from tests.clouds.hetzner_cloud import BASE, TOKEN, Running, running

# Code → words of the fix, and the methods that are sent again.
HETZNER: Final = {
    "json_error": ("correct that", ""),
    "unauthorized": ("set --secret honeydue:hcloudToken", ""),
    "token_readonly": ("Read & Write", ""),
    "forbidden": ("your role", ""),
    "maintenance": ("status.hetzner.com", ""),
    "resource_limit_exceeded": ("under Limits", ""),
    "not_found": ("ops status", ""),
    "method_not_allowed": ("correct that", ""),
    "uniqueness_error": ("ops repair", ""),
    "conflict": ("the same again", "GET POST"),
    "deprecated_api_endpoint": ("make update", ""),
    "resource_unavailable": ("try again later", ""),
    "invalid_input": ("correct that", ""),
    "service_error": ("try again later", ""),
    "unsupported_error": ("correct that", ""),
    "locked": ("other action", "GET POST"),
    "protected": ("lift the protection", ""),
    "rate_limit_exceeded": ("in ten minutes", "GET POST"),
    "server_error": ("try again later", "GET"),
    "unavailable": ("try again later", "GET"),
    "timeout": ("try again later", "GET"),
}
CLOUDFLARE: Final = {
    "forbidden": ("give the token DNS Edit", False),
    "resource_limit_exceeded": ("correct that", False),
    "rate_limit_exceeded": ("in five minutes", True),
    "bad_gateway": ("cloudflarestatus.com", True),
    "unavailable": ("cloudflarestatus.com", True),
}


@pytest.fixture
def slept(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    pauses: list[float] = []
    monkeypatch.setattr("time.sleep", pauses.append)
    return pauses


@pytest.fixture
def hetzner(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Running]:
    with running(tmp_path) as cloud:
        monkeypatch.setenv("HCLOUD_ENDPOINT", cloud.endpoint)
        yield cloud


@pytest.mark.parametrize("code", OF_HETZNER)
def test_hetzner_client_explains_each_documented_refusal(
    hetzner: Running, slept: list[float], code: str
) -> None:
    fix, repeated = HETZNER[code]
    for method in ("GET", "POST"):
        slept.clear()
        hetzner.operate("PUT", f"/refuse/{code}?request=*&times=6")
        with pytest.raises(OpsError, match=OF_HETZNER[code].message) as refused:
            Hetzner(TOKEN).call(method, "/servers")
        assert fix in refused.value.fix
        assert TOKEN not in str(refused.value)
        assert len(slept) == (5 if method in repeated else 0)


@pytest.mark.usefixtures("slept")
def test_hetzner_action_is_not_repeated_after_a_lost_answer(hetzner: Running) -> None:
    server = hetzner.ask("POST", "/servers", {"name": "honeydue-1", **BASE})[1]["server"]
    inject(hetzner.cloud.app, Fault("drop_after_change"))
    with pytest.raises(OpsError, match="reboot"):
        Hetzner(TOKEN).act("servers", server, "reboot")
    assert hetzner.datacenter.reboot.call_count == 1


def test_vendor_clients_read_all_pages_of_a_list(hetzner: Running) -> None:
    for number in range(51):
        hetzner.ask("POST", "/firewalls", {"name": str(number)})
    assert len(Hetzner(TOKEN).all("firewalls")) == 51


@pytest.mark.parametrize("code", OF_CLOUDFLARE)
def test_cloudflare_client_explains_each_documented_refusal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, slept: list[float], code: str
) -> None:
    cloud = cloudflare.FakeCloudflare(tmp_path / "cloudflare.json", None, ZONES)
    monkeypatch.setenv("CLOUDFLARE_BASE_URL", f"{Listener(cloud.wsgi_app).start().url}/client/v4")
    cloud.app.refuse(code, "POST */dns_records/*", times=99)
    record = Record(id="1", type="A", name="old", content="192.0.2.1", ttl=1)
    with pytest.raises(OpsError, match=OF_CLOUDFLARE[code].message) as refused:
        Cloudflare("c" * 40, *ZONES).rename([(record, "api")])
    fix, repeated = CLOUDFLARE[code]
    assert fix in refused.value.fix
    assert bool(slept) == repeated


@pytest.mark.parametrize(
    "answer", [Response("", 403, {"cf-mitigated": "challenge"}), Response("error code: 1010", 403)]
)
def test_cloudflare_block_is_not_blamed_on_the_application_or_the_registry(
    answer: Response, monkeypatch: pytest.MonkeyPatch
) -> None:
    url = Listener(Request.application(lambda _: answer)).start().url
    (api,) = urls.check([urls.UrlCheck("api", url)])
    assert (api.error, "Cloudflare" in api.blocked) == ("", True)
    monkeypatch.setenv("HONEYDUE_REGISTRY", url)
    assert registry.may(registry.Credentials("gitea", "me", "token"), "admin", "write") is None


def test_cloudflare_access_page_is_not_taken_for_the_admin_panel() -> None:
    request = httpx.Request("GET", "https://me.cloudflareaccess.com/cdn-cgi/access/login/x")
    assert "apiCidrs" in stopped_by_cloudflare(httpx.Response(200, request=request))


def test_credentials_of_the_shell_are_never_sent(monkeypatch: pytest.MonkeyPatch) -> None:
    sent: list[str] = []

    def answer(request: Request) -> Response:
        sent.append(str(request.headers))
        return Response('{"result": {}}', content_type="application/json")

    monkeypatch.setenv("CLOUDFLARE_BASE_URL", Listener(Request.application(answer)).start().url)
    for name in (*OTHER_CREDENTIALS, "RESTIC_PASSWORD_COMMAND", "TRIVY_PASSWORD"):
        monkeypatch.setenv(name, "of-the-shell")
    Cloudflare("our-token").call("GET", "zones")
    (headers,) = sent
    assert "Bearer our-token" in headers
    for text in (headers, tools.environment("restic"), tools.environment("trivy")):
        assert "of-the-shell" not in str(text)
