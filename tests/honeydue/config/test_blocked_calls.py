"""Test that the address of a service is refused where the network policies would block it."""

from __future__ import annotations

import shlex

import pytest

from honeydue.advice import format_fix
from honeydue.config.changes import short_name
from tests.support.sample import FOREIGN, Change, both, config, env, problems, with_service

PDF = with_service("pdf", image=FOREIGN, port=3000, expose=[9000])


def in_admin(**variables: str) -> Change:
    return with_service("admin", environment=variables)


@pytest.mark.parametrize(
    "change",
    [
        in_admin(PDF_URL="http://pdf:3000"),
        in_admin(PDF_URL="http://pdf"),
        in_admin(PDF_URL="ws://pdf.honeydue.svc.cluster.local/live"),
        in_admin(PDF_URL="http://admin@pdf.honeydue:3000/"),
        in_admin(PDF_URL="http://$(WHERE)/forms", WHERE="pdf"),
        in_admin(PDF_ADDRESS="pdf:9000"),
        in_admin(PDF_HOST="pdf"),
        with_service("admin", command=["serve", "--pdf=grpc://pdf:9000"]),
        with_service("admin", files={"/etc/a.conf": {"text": "proxy_pass http://pdf;\n"}}),
        both(
            config("secrets.PDF_URL", "http://a:b@pdf"), with_service("admin", secrets=["PDF_URL"])
        ),
    ],
)
def test_an_address_needs_its_service_in_calls(change: Change) -> None:
    (problem,) = problems(PDF, change)
    assert "`calls`" in problem.cause
    assert not problems(PDF, change, with_service("admin", calls=["pdf"]))


@pytest.mark.parametrize(
    "change",
    [
        in_admin(OWN_URL="http://admin:3000", LOCAL_URL="http://localhost:3000"),
        in_admin(URL="https://api.myhoneydue.com/pdf", OTHER="http://api.vendor.net:8000"),
        in_admin(URL="http://api-v2:8000", OTHER="http://my-api:8000", PATH_ONLY="/api:8000"),
        in_admin(URL="https://api:$(KEY)@vendor.net", KEY="3000"),
        in_admin(BUCKET="s3://pdf/invoices", LINK="honeydue://api/tasks", IMAGE="pdf:8"),
        in_admin(FORMAT="pdf", ALLOWED_HOSTS="api", CORS_ALLOWED_ORIGINS="http://pdf:3000"),
        with_service("admin", files={"/etc/a.conf": {"text": "# proxy_pass http://pdf;\n"}}),
        with_service("admin", build={"args": {"API_URL": "http://api:8000"}}),
    ],
)
def test_a_text_that_needs_no_connection_to_another_service_passes(change: Change) -> None:
    assert not problems(PDF, change)


def test_a_shared_variable_needs_only_one_of_its_services_to_call() -> None:
    shared = both(PDF, env("PDF_URL", "http://pdf:3000"))
    (problem,) = problems(shared, with_service("admin", calls=["pdf"]))
    assert "api, worker" in format_fix(problem.fix)
    assert not problems(shared, with_service("worker", calls=["redis", "pdf"]))
    assert not problems(shared, with_service("pdf", secrets="all")), "it may be its own address"


def test_a_migration_needs_calls_only_for_its_own_addresses() -> None:
    api = both(PDF, with_service("api", calls=["pdf"], environment={"PDF_URL": "http://pdf"}))
    assert not problems(api, with_service("api", preDeploy={"command": ["migrate"], "calls": []}))

    job = {"command": ["seed", "http://pdf"], "calls": []}
    (problem,) = problems(api, with_service("api", preDeploy=job))
    assert "honeydue:services.api.preDeploy.calls" in format_fix(problem.fix)


def test_the_printed_commands_add_each_service_once() -> None:
    urls = {"A": "http://pdf", "B": "http://api", "C": "http://pdf/forms"}
    worker = both(PDF, with_service("worker", environment=urls))
    calls = {0: "redis"}
    for problem in problems(worker):
        *_, path, name = shlex.split(format_fix(problem.fix))
        assert short_name(path).startswith("services.worker.calls[")
        index = int(path[-2])
        assert index <= len(calls), "Pulumi refuses a gap in a list"
        calls[index] = name
    assert list(calls.values()) == ["redis", "pdf", "api"]
    assert not problems(worker, with_service("worker", calls=list(calls.values())))
