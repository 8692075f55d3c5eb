"""Test the commands on a stack to which the operator has added resources of their own."""

from __future__ import annotations

import pytest

from honeydue.ops.pulumi.failures import UpdateError
from honeydue.release.preflight.prepare import RunRequest
from tests.support.fake_cluster import pod
from tests.support.fake_production import RECORD, SERVER, FakeProduction
from tests.support.fake_pulumi import foreign
from tests.support.minimal_stack import PROGRAM, Production

MAIL = foreign(RECORD, "mail", {"name": "myhoneydue.com", "type": "MX"})
THEIRS = [
    MAIL,
    foreign(SERVER, "unlabelled", {"name": "unlabelled"}),
    foreign("hcloud:index/firewall:Firewall", "office", {"name": "office"}),
    foreign("random:index/randomPassword:RandomPassword", "their-password"),
]


def headlines(prod: FakeProduction) -> list[str]:
    prod.ops("status")
    return [line for line in prod.output.splitlines() if ": " in line and line[0] != " "]


def test_status_does_not_take_them_for_ours(prod: FakeProduction) -> None:
    before = headlines(prod)
    prod.pulumi.resources += THEIRS
    assert headlines(prod) == before


def test_a_failing_pod_in_another_namespace_is_only_a_warning(prod: FakeProduction) -> None:
    verdict = headlines(prod)[-1]
    failing = pod("api-1", "honeydue-1", **{"app.kubernetes.io/name": "api"})
    failing["metadata"] |= {"namespace": "theirs", "creationTimestamp": "2026-12-01T00:00:00Z"}
    state = {"waiting": {"reason": "CrashLoopBackOff"}}
    failing["status"] = {"phase": "Running", "containerStatuses": [{"state": state}]}
    prod.cluster.pods.append(failing)

    assert headlines(prod)[-1] == verdict != "honeydue prod: unhealthy"
    assert "theirs/api: CrashLoopBackOff" in prod.output


def test_a_rebuild_keeps_those_in_the_state(prod: FakeProduction) -> None:
    prod.pulumi.resources += THEIRS
    prod.pulumi.declared = THEIRS

    assert prod.ops("rebuild --new-keys --yes --stack prod --allow-danger") == 0

    assert {entry["urn"] for entry in THEIRS} <= {entry["urn"] for entry in prod.pulumi.resources}


def test_a_rebuild_that_would_have_to_adopt_one_stops_no_server(prod: FakeProduction) -> None:
    prod.pulumi.resources = []
    prod.pulumi.declared = [MAIL]

    assert prod.ops("rebuild --yes --stack prod --allow-danger") == 1

    assert "DnsRecord mail" in prod.output
    assert (prod.events, prod.pulumi.updates) == ([], [])
    prod.pulumi.declared = []
    assert prod.ops("rebuild --yes --stack prod --allow-danger") == 0


@pytest.mark.parametrize(
    "command", ["deploy ccccccc", "rollback", "repair", "rebuild --allow-danger"]
)
def test_they_block_no_command_and_none_deletes_them(prod: FakeProduction, command: str) -> None:
    prod.deploy("bbbbbbb", "aaaaaaa")
    prod.pulumi.resources.append(MAIL)
    (prod.folder / "__main__.py").write_text("import mail\n" * 3)
    assert prod.ops(f"{command} --yes --stack prod") == 0
    (update,) = prod.pulumi.updates
    assert MAIL["urn"] in update.exclude


def test_an_error_names_the_resource_that_failed() -> None:
    assert UpdateError([(MAIL["urn"], "400 Bad Request")]).what == "DnsRecord mail: 400 Bad Request"


@pytest.mark.gate
def test_the_real_pulumi_keeps_one_that_is_no_longer_declared(production: Production) -> None:
    main = production.folder / "__main__.py"
    for program in (f"{PROGRAM}pulumi.ComponentResource('acme:index:Mail', 'mail')", PROGRAM):
        main.write_text(program)
        production.stack.engine.up(RunRequest(), message="", quiet=True)
    assert len(production.stack.backend.state().operator_urns) == 1
    assert {step.op.value for step in production.stack.engine.preview(RunRequest())} == {"same"}
