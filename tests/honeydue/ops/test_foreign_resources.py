"""Test the commands on a stack to which the operator has added resources of their own."""

from __future__ import annotations

import re
from datetime import UTC, datetime

import pytest
from pulumi.automation import UpdateSummary

from honeydue.clients.pulumi.state import OWN_LIST
from honeydue.ops.pulumi.failures import UpdateError
from honeydue.release.preflight.prepare import RunRequest
from tests.support.fake_cluster import pod
from tests.support.fake_production import RECORD, SERVER, FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import Resource, foreign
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


def declare(prod: FakeProduction, *resources: Resource) -> None:
    """Store the list that plain Pulumi writes before it applies these resources."""
    declared = [entry["urn"].split("::", 2)[2] for entry in resources]
    prod.pulumi.resources.append(foreign(OWN_LIST, "own-resources", {"declared": declared}))


def fail_an_update(prod: FakeProduction) -> None:
    prod.pulumi.history = [UpdateSummary("update", datetime.now(UTC), "", {}, {}, "failed")]


def fixes(prod: FakeProduction) -> dict[str, str]:
    folder = f" -C {prod.folder}"
    return {finding["about"]: finding["fix"].replace(folder, "") for finding in prod.findings()}


@pytest.mark.parametrize("exists", [False, True], ids=["its creation", "its update"])
def test_after_one_has_failed_the_advice_is_pulumi_up(prod: FakeProduction, exists: bool) -> None:
    before = fixes(prod)
    declare(prod, MAIL)
    if exists:
        prod.pulumi.resources.append(MAIL)
        assert fixes(prod) == before
    fail_an_update(prod)

    assert fixes(prod) == before | {"your own resources": "to apply them: pulumi up"}
    prod.ops("status")
    assert "ops repair" not in prod.output


def test_pulumi_up_is_not_advised_if_it_would_deploy_a_release(prod: FakeProduction) -> None:
    declare(prod, MAIL)
    prod.edit({"honeydue:release": "bbbbbbb"})
    assert fixes(prod)["your own resources"].endswith("pulumi preview")


def test_after_a_rebuild_has_lost_an_object_the_advice_is_pulumi_up(prod: FakeProduction) -> None:
    tools = foreign("kubernetes:core/v1:Namespace", "tools", {"metadata": {"name": "tools"}})
    prod.pulumi.resources += [MAIL, tools]
    declare(prod, MAIL, tools)

    assert prod.ops("rebuild --new-keys --yes --stack prod --allow-danger") == 0

    assert re.search(r"(?s)missing:\s+Namespace\s+tools\n.*pulumi .*up", prod.output)
    assert fixes(prod)["your own resources"] == "to apply them: pulumi up"


def test_ops_excludes_their_providers_and_keeps_their_tokens(prod: FakeProduction) -> None:
    theirs = [
        foreign("pulumi:providers:aws", "default_7_0_0"),
        foreign("pulumi:providers:cloudflare", "other-account", {"apiToken": "theirs"}),
        foreign("pulumi:pulumi:StackReference", "acme/network/prod"),
    ]
    ours = [
        foreign("pulumi:providers:docker", "default_5_0_0"),
        foreign("pulumi:providers:pulumi", "default"),
        foreign("pulumi:providers:tls", "tls"),
    ]
    prod.pulumi.resources += theirs + ours

    assert prod.ops("repair --yes") == 0

    assert set(prod.pulumi.updates[-1].exclude) == {entry["urn"] for entry in theirs}
    assert prod.pulumi.named("other-account")["inputs"] == {"apiToken": "theirs"}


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


def test_status_ignores_their_settings_and_a_rollback_keeps_them(prod: FakeProduction) -> None:
    program = FakeProgram(prod)
    program.up({"release": "bbbbbbb"})
    before = prod.findings()
    prod.edit({"mail:server": "mx.example.net"})
    assert prod.findings() == before

    assert prod.ops("rollback --yes") == 0
    assert program.running() == prod.setting("honeydue:release") != "bbbbbbb"
    assert "mx.example.net" in prod.file.read_text()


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
