"""Test the registry login, and that a run tries a changed token before it changes anything."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Final

import pulumi
import pytest
from werkzeug.utils import redirect
from werkzeug.wrappers import Request, Response

from honeydue.advice import format_fix
from honeydue.clients.registry import Credentials, RegistryError, find_pull_failure, has_permission
from honeydue.config.operation import Rebuild
from honeydue.errors import OpsError
from honeydue.release.history.store import STASH
from tests.support import sample
from tests.support.fake_network import FakeNetwork
from tests.support.program import rerun, run

CREDENTIALS: Final = Credentials("registry.test", "admin", "a-token")
BEARER: Final = 'Bearer realm="https://login.test/token",service="registry",scope="*"'
(AUTH,) = sample.CONFIG["docker:registryAuth"]
MISTYPED: Final = {
    "'docker:registryAuth[0].password'": sample.config(
        "docker:registryAuth", [AUTH | {"password": "a-mistyped-token"}]
    ),
    "honeydue:registry.token": sample.config("registry.token", "a-mistyped-token"),
}


def log_in(
    monkeypatch: pytest.MonkeyPatch,
    challenges: list[str],
    token_server: Callable[[Request], Response],
) -> bool | None:
    @Request.application
    def registry(request: Request) -> Response:
        if request.headers.get("Authorization") == "Bearer signed":
            return Response("{}")
        return Response(status=401, headers=[("WWW-Authenticate", text) for text in challenges])

    network = FakeNetwork()
    network.apps = {"registry.test": registry, "login.test": Request.application(token_server)}
    network.apps["elsewhere.test"] = network.apps["login.test"]
    network.install(monkeypatch)
    return has_permission(CREDENTIALS, "admin/api", "read")


@pytest.mark.parametrize(
    "challenges",
    [
        [BEARER],
        [f'{BEARER},error="invalid_token"'],
        [BEARER, 'Basic realm="Container Registry"'],
        [f'{BEARER}, Basic realm="Container Registry"'],
    ],
)
@pytest.mark.parametrize("key", ["token", "access_token"])
def test_the_token_server_gets_the_login_the_service_and_the_scope(
    monkeypatch: pytest.MonkeyPatch, challenges: list[str], key: str
) -> None:
    def token_server(request: Request) -> Response:
        assert request.authorization
        assert request.authorization.password == CREDENTIALS.token
        assert request.args.to_dict() == {"service": "registry", "scope": "*"}
        return Response(json.dumps({key: "signed"}))

    assert log_in(monkeypatch, challenges, token_server)


@pytest.mark.parametrize(
    ("response", "expected"),
    [
        (Response(status=401), False),
        (Response(status=403), False),
        (Response(status=503), None),
        (Response("", 403, {"cf-mitigated": "challenge"}), None),
        *((Response(body), None) for body in ("<html>", "[]", "{}", b"\x80")),
    ],
)
def test_only_the_token_servers_refusal_is_blamed_on_the_token(
    monkeypatch: pytest.MonkeyPatch, response: Response, expected: bool | None
) -> None:
    assert log_in(monkeypatch, [BEARER], lambda _: response) is expected


@pytest.mark.parametrize("realm", ["http://login.test/token", "https://login.test:port/", ""])
def test_the_token_is_never_sent_without_tls(monkeypatch: pytest.MonkeyPatch, realm: str) -> None:
    def token_server(_: Request) -> Response:
        raise AssertionError("the token was sent")

    assert log_in(monkeypatch, [f'Bearer realm="{realm}"'], token_server) is None


@pytest.mark.parametrize("url", ["http://login.test/other", "https://elsewhere.test/other"])
def test_the_token_does_not_follow_a_redirect(monkeypatch: pytest.MonkeyPatch, url: str) -> None:
    def token_server(request: Request) -> Response:
        if request.path == "/token":
            return redirect(url)
        assert not request.authorization
        return Response(status=401)

    assert not log_in(monkeypatch, [BEARER], token_server)


# A run with a changed token


@pytest.fixture
def warnings(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    logged: list[str] = []
    monkeypatch.setattr(pulumi.log, "warn", logged.append)
    return logged


@pytest.mark.usefixtures("vendors")
@pytest.mark.parametrize("setting", MISTYPED)
def test_a_mistyped_token_is_refused_before_any_change(
    monkeypatch: pytest.MonkeyPatch, setting: str
) -> None:
    declared: list[object] = []

    def note(resource: object) -> dict[str, object]:
        declared.append(resource)
        return {}

    with pytest.raises(OpsError, match="rejects") as error:
        rerun(monkeypatch, MISTYPED[setting], state=run().resources, outputs=note)

    assert format_fix(error.value.fix).endswith(f"config set --secret --path {setting}")
    assert "a-mistyped-token" not in str(error.value)
    assert not declared


@pytest.mark.usefixtures("vendors")
def test_a_push_token_that_can_only_pull_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(OpsError, match=r"rejects honeydue:registry\.token"):
        rerun(monkeypatch, sample.config("registry.token", AUTH["password"]))


@pytest.mark.usefixtures("vendors")
@pytest.mark.parametrize("is_changed", [True, False])
def test_an_unreachable_registry_is_only_a_warning_and_an_unchanged_token_is_not_tried(
    monkeypatch: pytest.MonkeyPatch, warnings: list[str], is_changed: bool
) -> None:
    state = [resource for resource in run() if resource.type == STASH]
    monkeypatch.setenv("HONEYDUE_REGISTRY", "http://127.0.0.1:9")
    changes = [MISTYPED["honeydue:registry.token"]] if is_changed else []
    rerun(monkeypatch, *changes, state=state, preview=True)
    assert sum("could not check honeydue:registry.token" in text for text in warnings) == is_changed
    assert not any("registryAuth" in text for text in warnings)


@pytest.mark.usefixtures("vendors")
def test_the_push_token_never_blocks_a_rebuild(
    monkeypatch: pytest.MonkeyPatch, warnings: list[str]
) -> None:
    rerun(monkeypatch, MISTYPED["honeydue:registry.token"], operation=Rebuild(), preview=True)
    assert any("rejects honeydue:registry.token" in text for text in warnings)


def serve(monkeypatch: pytest.MonkeyPatch, registry: Callable[[Request], Response]) -> None:
    network = FakeNetwork()
    network.apps = dict.fromkeys(("registry.test", "login.test"), Request.application(registry))
    network.apps["elsewhere.test"] = Request.application(lambda _: pytest.fail("another host"))
    network.install(monkeypatch)


@pytest.mark.parametrize("base", ["", "/v2/admin/api/tags/list", "https://elsewhere.test/v2/list"])
def test_every_page_of_tags_is_read_from_the_registry_itself(
    monkeypatch: pytest.MonkeyPatch, base: str
) -> None:
    def registry(request: Request) -> Response:
        page = int(request.args.get("last", 0)) + 1
        link = {"Link": f'<{base}?last={page}&n=1>; rel="next"'} if page < 3 else {}
        return Response(json.dumps({"tags": [str(page)]}), headers=link)

    serve(monkeypatch, registry)
    assert CREDENTIALS.tags("admin/api") == ["1", "2", "3"]


@pytest.mark.parametrize("status", [200, 404])
def test_a_list_of_tags_that_repeats_or_loses_a_page_is_an_error(
    monkeypatch: pytest.MonkeyPatch, status: int
) -> None:
    link = {"Link": '<?last=1>; rel="next"'}
    serve(monkeypatch, lambda get: Response('{"tags": []}', status if get.args else 200, link))
    with pytest.raises(RegistryError, match="incomplete"):
        CREDENTIALS.tags("admin/api")


def test_a_registry_that_allows_one_request_a_second_is_waited_for(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    waits: list[float] = []
    served: set[int] = set()

    def registry(request: Request) -> Response:
        if (second := int(sum(waits))) in served:
            return Response(status=429)
        served.add(second)
        if request.host == "login.test" or "Authorization" in request.headers:
            return Response('{"token": "signed"}')
        return Response(status=401, headers={"WWW-Authenticate": BEARER})

    monkeypatch.setattr("time.sleep", waits.append)
    serve(monkeypatch, registry)
    assert find_pull_failure("registry.test/library/redis@sha256:1", None) == ""


@pytest.mark.parametrize(("headers", "most"), [({}, 10), ({"Retry-After": "21600"}, 0)])
def test_a_lasting_rate_limit_is_reported_within_the_timeout(
    monkeypatch: pytest.MonkeyPatch, headers: dict[str, str], most: int
) -> None:
    waits: list[float] = []
    monkeypatch.setattr("time.sleep", waits.append)
    serve(monkeypatch, lambda _: Response(status=429, headers=headers))
    assert "HTTP 429" in find_pull_failure("registry.test/library/redis@sha256:1", None)
    assert sum(waits) <= most
