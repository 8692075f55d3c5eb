"""Test `ops status` while Pulumi's backend is down. The errors are those of the real CLI."""

from __future__ import annotations

from typing import Final

import pytest
from werkzeug.wrappers import Request, Response

from tests.support.fake_production import HOST, FakeProduction

WITH_A_TOKEN: Final = "Logging in using access token from PULUMI_ACCESS_TOKEN\nerror: "


@pytest.fixture(autouse=True)
def _no_backend(prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PULUMI_STACK")
    prod.pulumi.is_offline = lambda: True


@pytest.mark.parametrize(("status", "verdict"), [(200, "unknown"), (502, "unhealthy")])
def test_without_a_stack_option_it_checks_the_public_urls_of_production(
    prod: FakeProduction, status: int, verdict: str
) -> None:
    prod.network.apps[HOST] = Response(status=status)

    assert prod.changes_nothing("status") == 1

    assert f"honeydue prod: {verdict}" in prod.output
    row = f"{HOST}  1 URL passes" if status == 200 else f"https://{HOST}/  {status} after"
    assert row in prod.output
    assert "Pulumi's state: could not be checked" in prod.output
    assert "For another stack, pass --stack" in prod.output


def test_a_command_that_changes_something_never_guesses_the_stack(prod: FakeProduction) -> None:
    prod.refuses("deploy --yes", "backend is unreachable")
    assert "For another stack" not in prod.output


def test_a_path_behind_the_login_is_reported_as_unchecked_without_blaming_the_header(
    prod: FakeProduction,
) -> None:
    prod.edit({"honeydue:services.api.smokeTest": [{"path": "/me", "login": True}]})
    prod.network.apps[HOST] = Request.application(
        lambda request: Response(status=401 if request.path == "/me" else 200)
    )

    assert prod.ops("status --stack prod") == 1

    assert f"https://{HOST}/me: not checked" in prod.output
    assert "smokeTestHeader" not in prod.output


@pytest.mark.parametrize(
    "error",
    [
        'performing HTTP request: Get "https://api.pulumi.com/api/user": dial tcp: no such host',
        "pulumi service: request rate-limit exceeded",
        "[503] ",
    ],
)
def test_a_token_in_the_environment_is_not_taken_for_a_missing_login(
    prod: FakeProduction, error: str
) -> None:
    prod.pulumi.offline_error = WITH_A_TOKEN + error
    prod.ops("status --stack prod")
    assert "backend is unreachable" in prod.output
    assert f"{HOST}  1 URL passes" in prod.output


@pytest.mark.parametrize(
    "error",
    [
        "error: PULUMI_ACCESS_TOKEN must be set for login during non-interactive CLI sessions",
        f"{WITH_A_TOKEN}Unauthorized: No credentials provided or are invalid.",
        f"{WITH_A_TOKEN}this command requires logging in; try running `pulumi login` first",
    ],
)
def test_a_missing_or_revoked_login_is_reported_as_such(prod: FakeProduction, error: str) -> None:
    prod.pulumi.offline_error = error
    prod.refuses("status --stack prod", "you are not logged in")
