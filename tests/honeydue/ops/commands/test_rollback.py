"""Test which release `ops rollback` chooses, and what it does to Redis."""

from __future__ import annotations

import re
from typing import Any

import pytest

from honeydue.config import changes
from honeydue.errors import OpsError
from honeydue.release.planning.plan import Plan
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import secure
from tests.support.fake_workloads import add_database
from tests.support.histories import with_last
from tests.support.releases import Production, started

FIREWALL = {"operator.apiCidrs": ["203.0.113.7/32", "198.51.100.9/32"]}
MEMORY = "redis.memory"


@pytest.fixture
def program(prod: FakeProduction) -> FakeProgram:
    program = FakeProgram(prod)
    prod.set_history(Production().history)
    program.up({"services.api.calls": ["redis"]})
    program.up({"release": "bbbbbbb"})
    return program


def kill_early(prod: FakeProduction, plan: Plan) -> None:
    prod.set_history(started(plan, {}).history)


@pytest.mark.usefixtures("program")
def test_a_rollback_measures_the_urls_while_pulumi_starts(prod: FakeProduction) -> None:
    """A failing URL gets a second request after a pause, which would delay the first good pod."""
    assert prod.ops("rollback --yes") == 0
    assert prod.pulumi.updates[-1].measures_ahead


def test_after_a_failed_update_of_the_firewall_the_operator_chooses(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.ends["bbbbbbb"] = "times out"
    with pytest.raises(OpsError):
        program.up(FIREWALL)
    prod.refuses("rollback --yes", "specify a revision")
    assert prod.ops("rollback 1 --yes") == 0
    assert program.running() == "aaaaaaa"


@pytest.mark.parametrize("edit", [{"release": "ccccccc"}, {MEMORY: "1Gi"}])
def test_after_a_deploy_that_started_no_service_the_advice_has_the_number(
    prod: FakeProduction, program: FakeProgram, edit: dict[str, Any]
) -> None:
    program.edit(edit)
    kill_early(prod, program.plan_of_the_file())
    prod.refuses("rollback --yes", "specify a revision")
    assert prod.findings()[0]["fix"].endswith(": ops rollback 2")
    program.ends["bbbbbbb"] = "times out"
    assert prod.ops("repair --yes") == 4
    prod.refuses("rollback --yes", "specify a revision")
    program.ends.clear()
    assert prod.ops("rollback 2 --yes") == 0
    assert (program.running(), program.history.unfinished) == ("bbbbbbb", [])


def test_a_smaller_redis_is_dangerous_and_code_only_keeps_its_size(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up({"release": "ccccccc", MEMORY: "512Mi"})
    prod.refuses("rollback --yes", "DANGER: Redis will shrink from 512Mi to 256Mi")
    assert "ops rollback 2 --code-only\n" in prod.output
    assert prod.ops("rollback 2 --code-only --yes") == 0
    assert (program.running(), program.running(MEMORY)) == ("bbbbbbb", "512Mi")
    program.edit({MEMORY: "300Mi"})
    prod.refuses("deploy --settings-only --yes", "DANGER: Redis will shrink")


def test_the_automatic_rollback_shrinks_redis_and_says_so(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.edit({MEMORY: "1Gi"})
    program.ends["ccccccc"] = "fails halfway"
    assert prod.ops("deploy ccccccc --yes") == 3
    assert "Redis will shrink from 1Gi to 256Mi" in prod.output
    assert program.running(MEMORY) is None


def test_an_unknown_stored_setting_names_the_commit_that_knows_it(
    prod: FakeProduction, program: FakeProgram
) -> None:
    history = with_last(program.history, repository="1234abc")
    release = history.releases[2]
    newer = changes.apply_change(release.settings, {"honeydue:services.api.sidecar": "on"})
    releases = history.releases | {2: release.model_copy(update={"settings": newer})}
    prod.set_history(history.model_copy(update={"releases": releases}))
    for command in ("rollback 2", "rollback 1 --code-only", "repair"):
        prod.refuses(f"{command} --yes", "in your project at 1234abc")
    stored = history.infrastructure | {"honeydue:webhook": "on"}
    prod.set_history(history.model_copy(update={"infrastructure": stored}))
    prod.refuses("rollback --yes", "in your project at 1234abc")


@pytest.mark.parametrize("backup", ["Backup backup3", "No backup"])
def test_a_rollback_names_the_oldest_deploy_that_may_have_migrated_at_startup(
    prod: FakeProduction, backup: str
) -> None:
    add_database(prod)
    program = FakeProgram(prod)
    if backup == "No backup":
        program.edit({"database.backups": False})
    program.up({"services.api.secrets": "all"})
    for edit in ({"release": "bbbbbbb"}, {"release": "ccccccc"}, {"environment.COLOR": "red"}):
        program.up(edit)
    assert prod.ops("rollback --dry-run") == 0
    assert "migrated" not in prod.output
    assert prod.ops("rollback 2 --dry-run") == 0
    (line,) = re.findall("migration +(.*)", prod.output)
    assert line == f"revision 3 (bbbbbbb) may have migrated at startup. {backup} preceded it"

    assert prod.ops("rollback 2 --yes") == 0
    program.up({"release": "ddddddd"})
    assert prod.ops("rollback --dry-run") == 0
    assert "revision 7 (ddddddd) may have migrated" in prod.output, "3 was rolled back earlier"


def test_a_rollback_goes_back_after_a_hotfix_that_did_not_build(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.build_errors["ccccccc"] = 'exit status 1: running "python":\nerror: it does not compile'
    assert prod.ops("deploy ccccccc --yes") != 0

    assert prod.ops("rollback --yes") == 0
    assert program.running() == "aaaaaaa"


def test_a_rollback_offers_the_code_from_before_a_rotation(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up({"secrets.SECRET_KEY": secure("a-rotated-one")})
    prod.refuses("rollback --yes", "SECRET_KEY will return to an earlier value")
    first, _ = re.findall("ops (rollback .*)", prod.output)
    assert first == "rollback 1 --code-only"
    assert prod.ops(f"{first} --yes") == 0
    assert program.running() == "aaaaaaa"
    assert program.running("secrets.SECRET_KEY") == "a-rotated-one"


def test_a_rollback_warns_before_it_repeats_a_release_that_has_just_failed(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.ends["aaaaaaa"] = "fails"
    assert prod.ops("rollback --yes") == 4
    assert "has just failed" not in prod.output
    program.ends.clear()
    assert prod.ops("rollback", typed=["y"]) == 0
    warning = r"(?s)revision 1 \(aaaaaaa\) has just failed.*another revision.*ops releases.*\[y/N\]"
    assert re.search(warning, prod.output)
    assert program.running() == "aaaaaaa"


def test_code_only_is_not_offered_if_it_would_keep_a_renamed_workers_failed_image(
    prod: FakeProduction, program: FakeProgram
) -> None:
    worker = {"build": {"target": "api"}, "secrets": "all"}
    program.up({"services.worker": worker})
    program.edit({"services.worker": None, "services.mailer": worker})
    program.edit({"secrets.SECRET_KEY": secure("a-rotated-one")})
    program.ends["badbad0"] = "fails halfway"
    assert prod.ops("deploy badbad0 --yes") == 4
    assert "ops rollback 3 --allow-danger" in prod.output
    assert "--code-only" not in prod.output
    prod.refuses("rollback --yes", "ops rollback 3 --allow-danger")
    assert "--code-only" not in prod.output


@pytest.mark.parametrize("command", ["repair", "rebuild"])
def test_a_run_that_finishes_a_rollback_asks_before_it_discards_a_new_secret(
    prod: FakeProduction, program: FakeProgram, command: str
) -> None:
    kill_early(prod, Production(program.history).plan_rollback())
    program.edit({"secrets.SECRET_KEY": secure("a-rotated-one")})
    prod.refuses(f"{command} --yes", "will lose its new value of secrets.SECRET_KEY")
    assert prod.ops(f"{command} --yes --allow-danger") == 0
    assert program.is_in_sync()
