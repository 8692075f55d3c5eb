"""Test the upgrade from version 3.6.0, with a history and pods that it has written.

tests/e2e runs the real 3.6.0 and its upgrade on a cluster.
"""

from __future__ import annotations

import json
import re
import shlex
from pathlib import Path
from typing import Any, Final

import pytest
import yaml
from werkzeug.wrappers import Response

from honeydue.config import changes
from honeydue.config.loading.messages import SettingsError
from honeydue.config.loading.parsing import parse
from honeydue.config.models.base import as_text
from honeydue.diagnostics.diagnosis import Finding, Kind
from honeydue.local import processes
from honeydue.release.history import store
from honeydue.release.planning import version_3_6
from honeydue.release.report import failure
from honeydue.release.report.next_steps import Situation, next_steps
from ops.pulumi.stack import Stack
from rehearsal.home import REPOSITORY
from tests.ops.status import faults
from tests.support.advice import render_tracks
from tests.support.fake_production import HOST, FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import read_config, resource, secret, secure
from tests.support.releases import edited
from tests.support.shipped import PRODUCTION

OLD: Final = json.loads((REPOSITORY / "tests/support/version_3_6.json").read_text())
RELEASE: Final = json.loads(OLD["history"]["releases"])["2"]["settings"]
CONFIG: Final = changes.applied(OLD["infrastructure"], changes.difference({}, RELEASE))
GAINED: Final = {
    "api": {"TASK_REMINDER_HOUR", "NEXT_PUBLIC_KEY"},
    "worker": {"ALLOWED_HOSTS", "CORS_ALLOWED_ORIGINS", "NEXT_PUBLIC_KEY"},
}
"""The preset kept these shared variables from the services that do not read them."""
UPGRADE: Final = "deploy --settings-only --yes"


def pasted(text: str) -> dict[str, Any]:
    """Return the change that the `pulumi config` commands in this text would make."""
    change: dict[str, Any] = {}
    for line in re.findall(r" config ((?:set|rm) .*)", text):
        words = [word for word in shlex.split(line) if word not in ("--path", "&&")]
        key, *value = words[3:]
        change[key] = None
        if value:
            change[key] = int(value[0]) if value[0].isdecimal() else value[0]
    return change


def with_change(config: dict[str, Any], change: dict[str, Any]) -> dict[str, Any]:
    for key, value in change.items():
        path, bracket, index = key.partition("[")
        new = value
        if bracket:
            new = [*(changes.value(config, path) or [])[: int(index[:-1])], value]
        config = changes.applied(config, {path: new})
    return config


@pytest.mark.parametrize("stack", OLD["stacks"])
def test_the_refusal_of_the_preset_gives_each_pod_its_variables_and_ports(stack: str) -> None:
    old = OLD["stacks"][stack]
    config = edited(CONFIG, old["edits"])
    with pytest.raises(SettingsError, match="honeydue:preset") as refusal:
        parse(stack, config, spelled={})
    settings = parse(stack, with_change(config, pasted(str(refusal.value))), spelled={})
    assert settings.builds["admin"].args == old["adminArguments"]
    for name, pod in old["pods"].items():
        service = settings.services[name]
        variables = settings.variables_of(service) | service.environment
        assert pod["variables"].items() <= variables.items()
        assert variables.keys() - pod["variables"].keys() <= GAINED.get(name, set())
        assert settings.egress_of(service) == [port for port in pod["ports"] if port != 2197]


def test_a_variable_that_is_a_secret_gets_no_default_of_the_preset() -> None:
    """The import of 3.6.0 could encrypt any variable, and the pods then got the secret."""
    config = edited(CONFIG, {"environment.POSTGRES_DB": None, "secrets.POSTGRES_DB": "hidden"})
    with pytest.raises(SettingsError) as refusal:
        parse("prod", config, spelled={})
    settings = parse("prod", with_change(config, pasted(str(refusal.value))), spelled={})
    assert settings.connection["name"] == "hidden"


def test_the_shipped_stack_file_states_what_the_preset_added() -> None:
    shipped = yaml.safe_load(PRODUCTION.read_text())["config"]
    with pytest.raises(SettingsError) as refusal:
        parse("prod", CONFIG)
    for key, value in pasted(str(refusal.value)).items():
        assert as_text(changes.value(shipped, key)) == as_text(value), key


@pytest.fixture
def program(prod: FakeProduction) -> FakeProgram:
    """Provide a production that 3.6.0 has deployed, with its stack file."""
    prod.pulumi.forget(store.STASH)
    outputs = OLD["history"] | {"releases": secret(OLD["history"]["releases"])}
    infrastructure = {"input": secret(json.dumps(OLD["infrastructure"]))}
    prod.pulumi.resources += [
        resource("honeydue:release:History", "history", outputs=outputs),
        resource(store.STASH, "infrastructure", infrastructure, id="1"),
    ]
    for release in prod.stack.history().releases.values():
        prod.push(release)
    for host in ("myhoneydue.com", "admin.myhoneydue.com"):
        prod.network.apps[host] = Response("healthy")
    secrets = {name: secure(value) for name, value in RELEASE["honeydue:secrets"].items()}
    prod.edit(
        {key: RELEASE[key] for key in RELEASE.keys() - {"honeydue:database"}}
        | {"honeydue:secrets": secrets, "honeydue:database.maxConnections": 100}
    )
    return FakeProgram(prod)


def follow_the_advice(prod: FakeProduction) -> None:
    """Run the `pulumi config` commands that the last command has printed."""
    before = read_config(prod.file)
    prod.edit(changes.difference(before, with_change(before, pasted(prod.output))))


@pytest.fixture
def edited_file(prod: FakeProduction, program: FakeProgram) -> None:
    assert program.running("services.api.egress") is None
    prod.refuses(UPGRADE, "Without `egress`, mail would stop")
    follow_the_advice(prod)


def assert_that_redeploys_are_refused(prod: FakeProduction) -> None:
    for command in ("rollback 1 --yes", "rollback 2 --yes", "repair --yes", "rebuild --yes"):
        prod.refuses(command, "does not know honeydue:database.maxConnections, honeydue:preset")
        assert "../honeydue-3.6 7deb1aa6 && cp" in prod.output
        assert f"../honeydue-3.6/.venv/bin/ops {command.removesuffix(' --yes')}\n" in prod.output
        assert "ops rebuild --from-file" in prod.output
        assert "--code-only" not in prod.output


def test_the_checkout_of_3_6_can_be_used_a_second_time(tmp_path: Path) -> None:
    clone, ops = tmp_path / "clone", tmp_path / "honeydue-3.6/.venv/bin/ops"
    clone.mkdir()
    (clone / "Pulumi.prod.yaml").touch()
    ops.parent.mkdir(parents=True)
    ops.write_text('#!/bin/sh\necho "$@"\n')
    ops.chmod(0o755)
    (tmp_path / "honeydue-3.6/Makefile").write_text("setup:\n")
    with Stack("prod", clone).in_advice():
        command = version_3_6.choices("rollback 2")[-1].command
    assert processes.run("sh", "-c", command).stdout.endswith("rollback 2\n")


def advice(program: FakeProgram, kind: Kind) -> str:
    finding = Finding("api", "fails", "", "a cause", "", kind=kind, service="api")
    return render_tracks(next_steps(Situation(program.history, [finding])))


@pytest.mark.usefixtures("edited_file")
def test_before_the_upgrade_only_the_stack_file_can_be_applied(
    prod: FakeProduction, program: FakeProgram
) -> None:
    assert_that_redeploys_are_refused(prod)
    prod.refuses("rollback 1 --code-only --yes", "7deb1aa6")
    for kind in (Kind.DRIFT, Kind.RELEASE):
        assert "ops deploy --settings-only" in advice(program, kind)
        assert not re.search(r" ops (rollback|repair)", advice(program, kind))
    assert advice(program, Kind.SERVER).endswith("ops rebuild --from-file")


@pytest.mark.usefixtures("program")
def test_status_and_the_releases_work_before_the_stack_file_is_edited(prod: FakeProduction) -> None:
    assert prod.ops("releases") == 0
    assert "9999999" in prod.output
    faults.set_up(prod)
    assert prod.ops("status") == 0
    for host in (HOST, "admin.myhoneydue.com"):
        assert f"https://{host}/" in prod.output
    assert "aaaaaaa" in prod.output


@pytest.mark.usefixtures("edited_file")
def test_after_the_upgrade_only_the_code_of_an_old_revision_can_return(
    prod: FakeProduction, program: FakeProgram
) -> None:
    assert prod.ops(UPGRADE) == 0
    assert [run.number for run in program.history.kept] == [1, 2, 3]
    assert program.running() == "aaaaaaa"
    assert program.history.revision(3).images == program.history.revision(2).images
    assert program.history.revision(3).rerendered == ("admin", "worker"), "api keeps its pods"
    assert "ops rollback" not in advice(program, Kind.RELEASE), "revision 2 has the same code"

    for command in ("rollback --yes", "rollback 1 --yes"):
        prod.refuses(command, "ops rollback 1 --code-only")
    assert "7deb1aa6" not in prod.output, "3.6.0 can no longer read the state"
    assert prod.ops("rollback 1 --code-only --yes") == 0
    history = program.history
    assert history.revisions[-1].images == history.revision(1).images
    assert program.running("services.api.egress") == [587]
    assert prod.setting("honeydue:services.admin.build.args.NEXT_PUBLIC_API_URL")
    assert program.is_in_sync()


@pytest.mark.usefixtures("edited_file")
def test_a_new_commit_in_the_upgrade_is_undone_with_code_only(program: FakeProgram) -> None:
    program.up({"release": "bbbbbbb"})
    assert "ops rollback 2 --code-only" in advice(program, Kind.RELEASE)


@pytest.mark.usefixtures("edited_file")
def test_a_failed_upgrade_can_be_retried(prod: FakeProduction, program: FakeProgram) -> None:
    program.ends["aaaaaaa"] = "fails"
    assert prod.ops(UPGRADE) == 4
    assert "nothing was rolled back" in prod.output
    assert "ops deploy --settings-only" in prod.output
    assert [run.action for run in program.history.unfinished] == ["deploy"]
    assert_that_redeploys_are_refused(prod)
    assert " ops rollback" not in advice(program, Kind.POD)
    assert "ops rollback" not in failure.after_an_interruption(program.history)

    del program.ends["aaaaaaa"]
    assert prod.ops(UPGRADE) == 0
    assert prod.ops("rebuild --dry-run") == 0


@pytest.mark.usefixtures("edited_file")
def test_lost_servers_are_rebuilt_from_the_file_before_the_upgrade(prod: FakeProduction) -> None:
    prod.lose("honeydue-2")
    assert prod.ops("rebuild --yes") == 4, "it has taken the lost node out of DNS"
    assert re.search(r"of these:\n.*: ops rebuild --from-file\n", prod.output)
    assert prod.ops("rebuild --from-file --dry-run") == 0
    assert re.search(r"order +honeydue-2", prod.output)


def test_deleting_the_preset_without_its_values_is_dangerous(
    prod: FakeProduction, program: FakeProgram
) -> None:
    """`git pull` deletes that line, and may add the shipped domain instead of the operator's."""
    program.edit({"preset": None, "database.maxConnections": None})
    program.edit({"environment.BASE_URL": "https://api.another.net"})
    prod.refuses(UPGRADE, "marked DANGER")
    for name in ("environment.BASE_URL", "environment.DEBUG", "services.worker.egress"):
        assert name in prod.output
    follow_the_advice(prod)
    assert prod.ops(UPGRADE) == 0
    assert program.running("environment.BASE_URL") == "https://api.myhoneydue.com"
