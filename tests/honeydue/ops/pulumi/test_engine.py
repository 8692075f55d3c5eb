from __future__ import annotations

from collections.abc import Callable

import pytest
from pulumi import automation

from honeydue.errors import OpsError
from honeydue.ops.pulumi.failures import StalePlanError, UpdateError
from honeydue.release.preflight.prepare import RunRequest
from tests.support.fake_production import SERVER, FakeProduction
from tests.support.fake_pulumi import resource, urn


@pytest.mark.parametrize(
    "interfere",
    [
        lambda prod: prod.deploy("aaaaaaa", "bbbbbbb"),
        lambda prod: prod.pulumi.forget(SERVER),
        lambda prod: prod.interrupt(resource(SERVER, "honeydue-4")),
    ],
    ids=["another release", "other resources", "a killed run"],
)
def test_an_update_does_not_overwrite_a_run_that_the_command_has_not_seen(
    prod: FakeProduction, interfere: Callable[[FakeProduction], None]
) -> None:
    stack = prod.stack
    stack.load()
    interfere(prod)

    with pytest.raises(StalePlanError):
        stack.engine.up(RunRequest(), message="mine")

    assert not prod.pulumi.updates


def test_the_error_of_a_provider_that_lost_its_api_server_names_the_node(
    prod: FakeProduction,
) -> None:
    def fail() -> None:
        url = "https://203.0.113.2:6443/apis/apps/v1/namespaces/honeydue/deployments/admin"
        raise OpsError(f'Patch "{url}": net/http: TLS handshake timeout')

    prod.pulumi.during_update = fail
    prod.pulumi.failing_urn = urn("kubernetes:apps/v1:Deployment", "admin")

    with pytest.raises(
        UpdateError, match=r"API server on honeydue-2: .* handshake timeout"
    ) as error:
        prod.stack.engine.up(RunRequest(), message="mine")
    assert str(error.value).startswith("Deployment admin: ")
    assert "https:" not in str(error.value)


@pytest.mark.parametrize(
    ("type_", "message"),
    [
        (SERVER, "server limit exceeded (resource_limit_exceeded, d1798f30)"),
        (SERVER, "shared core limit exceeded (resource_limit_exceeded)"),
        (
            "hcloud:index/primaryIp:PrimaryIp",
            "Primary IP limit exceeded\nError code: resource_limit_exceeded",
        ),
    ],
)
def test_a_limit_of_the_hetzner_account_is_reported_with_the_page_that_lists_all_three(
    prod: FakeProduction, type_: str, message: str
) -> None:
    def fail() -> None:
        raise OpsError(message)

    prod.lose("honeydue-2")
    prod.pulumi.during_update, prod.pulumi.failing_urn = fail, urn(type_, "honeydue-2")

    assert prod.ops("rebuild --yes") != 0

    fix = prod.output.partition("limit exceeded")[2].partition("fix: ")[2]
    assert "docs/trial.md#hetzners-limits" in fix


def lose_the_backend_in_a_failing_update(prod: FakeProduction, seconds: float) -> None:
    def fail() -> None:
        until = prod.cluster.clock + seconds
        prod.pulumi.is_offline = lambda: prod.cluster.clock < until
        raise OpsError("api crashes")

    prod.pulumi.during_update = fail


def test_a_failed_update_releases_its_lock_once_the_backend_responds(prod: FakeProduction) -> None:
    lose_the_backend_in_a_failing_update(prod, 40)

    with pytest.raises(OpsError, match="api crashes"):
        prod.stack.engine.up(RunRequest(), message="mine")

    assert not prod.pulumi.lock


def test_a_failed_update_is_reported_although_the_backend_stays_down(prod: FakeProduction) -> None:
    lose_the_backend_in_a_failing_update(prod, 3600)

    with pytest.raises(OpsError, match="api crashes"):
        prod.stack.engine.up(RunRequest(), message="mine")

    assert prod.cluster.clock <= 120


def test_an_update_whose_lock_was_broken_does_not_cancel_the_next_one(prod: FakeProduction) -> None:
    def be_cancelled() -> None:
        prod.deploy("aaaaaaa", "bbbbbbb", "ccccccc")
        prod.pulumi.lock = "ben@desktop (pid 1)"
        raise OpsError("update canceled")

    prod.pulumi.during_update = be_cancelled

    with pytest.raises(OpsError, match="canceled"):
        prod.stack.engine.up(RunRequest(), message="mine")

    assert prod.pulumi.lock == "ben@desktop (pid 1)"


def test_a_failed_update_does_not_cancel_a_run_that_has_just_begun(prod: FakeProduction) -> None:
    """That run has taken the lock that ours released, and has not written its revision yet."""

    def fail() -> None:
        prod.pulumi.lock = "ben@desktop (pid 1)"
        raise OpsError("api: dial tcp 10.0.0.9:5432: i/o timeout")

    prod.pulumi.during_update = fail

    with pytest.raises(OpsError, match="i/o timeout"):
        prod.stack.engine.up(RunRequest(), message="mine")

    assert prod.pulumi.lock == "ben@desktop (pid 1)"


@pytest.mark.parametrize(
    "stderr",
    [
        "error: there was a problem deleting the lock at s3://state/.pulumi/locks/1.json, manual "
        "clean up may be required: dial tcp: no such host",
        "error: failed to complete update: performing HTTP request: dial tcp: no such host",
    ],
    ids=["a bucket", "Pulumi Cloud"],
)
def test_a_lock_that_pulumi_could_not_release_is_removed_although_the_backend_is_back(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch, stderr: str
) -> None:
    def up(*_: object, program: Callable[[], None], **__: object) -> None:
        program()
        prod.pulumi.lock = "the failed update (pid 1)"
        raise automation.CommandError(automation.CommandResult("", stderr, 255))

    monkeypatch.setattr(automation.Stack, "up", up)

    with pytest.raises(OpsError):
        prod.stack.engine.up(RunRequest(), message="mine")

    assert not prod.pulumi.lock
