"""No command stops or deletes a service without consent, and a stopped site is not healthy."""

from __future__ import annotations

import re
import shlex
from typing import Any, Final

import pytest

from honeydue.release.report.summary import summarize
from tests.support import sample
from tests.support.fake_night import Night
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import secure
from tests.support.fake_workloads import add_access_log
from tests.support.releases import FIRST, PASSWORD, USERS, after, edited

API: Final = "services.api"
WORKER: Final = {"build": {"target": "api"}}
JOB: Final = WORKER | {"schedule": "0 3 * * *"}


@pytest.fixture
def program(prod: FakeProduction) -> FakeProgram:
    add_access_log(prod)
    return FakeProgram(prod)


def dangers(prod: FakeProduction) -> list[str]:
    return re.findall("DANGER: (.*)", prod.output)


def test_a_stopped_site_is_not_healthy_and_the_advice_starts_it(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up({f"{API}.replicas": 3, "services.worker": WORKER})
    program.edit({f"{API}.replicas": 0})
    assert prod.ops("deploy --settings-only --yes") == 0
    assert re.search("api +STOPPED", prod.output)
    assert "all are up" not in prod.output

    assert prod.ops("status") == 1
    assert prod.output.endswith("prod: stopped\n")
    (fix,) = (found["fix"] for found in prod.findings() if found["about"] == "api")
    assert '"verdict": "stopped"' in prod.output
    assert fix.endswith("honeydue:services.api.replicas 3 && ops deploy --settings-only")

    assert prod.ops("rebuild --yes") == 0
    assert "serving again" not in prod.output


def paste_the_fix(prod: FakeProduction) -> None:
    """Run the only fix of a stopped site: its edits of the stack file, and then its deploy."""
    (fix,) = (found["fix"] for found in prod.findings() if found["symptom"] == "stopped")
    *edits, deploy = fix.splitlines()[0].removeprefix("to start it: ").split(" && ")
    for edit in edits:
        match shlex.split(edit.partition(" config ")[2].replace(" --path ", " ")):
            case ["rm", path]:
                prod.edit({path: None})
            case ["set", path, count]:
                prod.edit({path: int(count)})
            case _:
                pytest.fail(edit)
    assert prod.ops(f"{deploy.removeprefix('ops ')} --yes") == 0


def running(prod: FakeProduction) -> dict[str, int]:
    """Return the replicas of each deployed service that is not stopped. A job has 1."""
    services = prod.stack.services_of(prod.stack.history())
    return {name: service.replicas for name, service in services.items() if not service.is_stopped}


SITE: Final = {f"{API}.replicas": 3, "services.worker": WORKER, "services.digest": JOB}
RUNNING: Final = {"api": 3, "worker": 1, "digest": 1}


@pytest.mark.parametrize("written", [True, "true"])
def test_one_setting_stops_the_site_and_keeps_the_replicas(
    prod: FakeProduction, program: FakeProgram, written: object
) -> None:
    program.up(SITE)
    program.edit({"stopped": written})
    assert prod.ops("deploy --settings-only --yes") == 0
    assert re.search("api +STOPPED: `honeydue:stopped` is true", prod.output)
    assert running(prod) == {}
    assert program.running(f"{API}.replicas") == 3
    assert prod.ops("status") == 1
    assert prod.output.endswith("prod: stopped\n")

    paste_the_fix(prod)

    assert running(prod) == RUNNING
    assert prod.ops("status") == 0


def test_the_setting_means_no_replicas_and_suspended_jobs(program: FakeProgram) -> None:
    program.edit(SITE | {f"{API}.preDeploy": ["migrate"], "stopped": True})
    at_once = program.plan_of_the_file()
    program.edit({"stopped": None, "services.digest.suspend": True})
    program.edit({f"{API}.replicas": 0, "services.worker.replicas": 0})
    one_by_one = program.plan_of_the_file()
    assert at_once.settings.services == one_by_one.settings.services
    assert at_once.release.pods == one_by_one.release.pods


def test_a_release_without_the_setting_is_stored_as_before(program: FakeProgram) -> None:
    program.up(SITE)
    assert "honeydue:stopped" not in program.history.releases_of(program.history.kept)[-1].settings


def test_a_stopped_site_hides_no_invalid_replicas() -> None:
    invalid = sample.with_service("worker", singleton=True, replicas=2)
    (problem,) = sample.problems(invalid, lambda stack: stack.update(stopped=True))
    assert problem.setting == "honeydue:services.worker.replicas"


def test_a_rollback_starts_or_stops_the_site_only_with_consent(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up(SITE)
    program.up({"stopped": True, "release": "bbbbbbb"})
    prod.refuses("rollback --yes", "--code-only")
    started = "was stopped with `honeydue:stopped`, and will be started again"
    assert sorted(dangers(prod)) == [f"{name} {started}" for name in sorted(RUNNING)]
    assert prod.ops("rollback --code-only --yes") == 0
    assert (running(prod), prod.setting("honeydue:stopped")) == ({}, True)

    program.up({"stopped": None, "release": "ccccccc"})
    prod.refuses("rollback --yes", "--code-only")
    assert sorted(dangers(prod)) == [f"{name} will be stopped" for name in sorted(RUNNING)]
    assert prod.ops("rollback --code-only --yes") == 0
    assert running(prod) == RUNNING

    assert prod.ops("rollback 4 --yes --allow-danger") == 0
    assert running(prod) == {}
    assert program.is_in_sync()


def test_a_rollback_that_leaves_the_site_stopped_is_not_dangerous(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up({f"{API}.replicas": 3, "stopped": True})
    program.up({f"{API}.replicas": 0, "stopped": None})
    assert prod.ops("rollback --yes") == 0


def test_a_renamed_service_does_not_hide_that_a_rollback_starts_the_site(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up({"services.web": prod.setting(f"honeydue:{API}"), API: None, "stopped": True})
    prod.refuses("rollback --yes", "DANGER: api was stopped with `honeydue:stopped`")


@pytest.mark.parametrize(
    "steps",
    [
        [{f"{API}.replicas": 0, "services.digest.suspend": True}],
        [{f"{API}.replicas": 0}, {"services.digest.suspend": True}],
        [{f"{API}.replicas": 0, "services.digest.suspend": True}, {"stopped": True}],
    ],
)
def test_the_fix_starts_the_public_services_and_names_the_other_stopped_ones(
    prod: FakeProduction, program: FakeProgram, steps: list[dict[str, Any]]
) -> None:
    program.up(SITE | {"services.importer": WORKER})
    program.up({"services.importer.replicas": 0})
    for edits in steps:
        program.up(edits)
    program.up({"release": "bbbbbbb"})
    prod.ops("status")
    assert "that leaves digest, importer stopped" in prod.output

    paste_the_fix(prod)

    assert running(prod) == {"api": 3, "worker": 1}


def test_no_advice_sets_replicas_that_a_stopped_site_would_ignore(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    night = Night(prod, monkeypatch)
    prod.edit({"honeydue:release": night.commit()})
    night.pulumi_up()
    prod.edit({"honeydue:stopped": True})
    assert night.pulumi_up()[0] == 0
    assert all(map(night.is_stopped, ("api", "worker")))
    night.cluster.deployments["api"].change("kubectl", replicas=2)
    night.cluster.stamp("api")
    night.cluster.settle()

    for command in ("status", "rollback --yes", f"deploy {night.commit()} --yes"):
        _, text = night.ops(command)
        assert "(2 instead of 0)" in text
        assert "api.replicas" not in text


def test_a_stopped_worker_is_named_but_the_site_is_healthy(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.edit({"services.worker": WORKER | {"replicas": 0}})
    program.edit({"services.digest": JOB | {"suspend": True}})
    assert prod.ops("deploy --settings-only --yes") == 0
    assert re.search("stopped +digest, worker\n", prod.output)
    assert "all are up" not in prod.output
    assert prod.ops("status") == 0


@pytest.mark.parametrize(
    ("path", "stopped", "running"),
    [
        (f"{API}.replicas", 0, 2),
        ("services.digest.suspend", True, None),
    ],
)
def test_a_rollback_stops_a_service_only_with_consent(
    prod: FakeProduction, program: FakeProgram, path: str, stopped: Any, running: Any
) -> None:
    program.edit({"services.digest": JOB})
    program.up({path: stopped})
    program.up({path: running, "release": "bbbbbbb"})
    prod.refuses("rollback --yes", "ops rollback 2 --code-only")
    (danger,) = dangers(prod)
    assert danger == f"{path.split('.')[1]} will be stopped"
    assert prod.ops("rollback 2 --code-only --yes") == 0
    assert program.running(path) == running


@pytest.mark.parametrize("command", ["rollback", "repair"])
def test_undoing_a_failed_start_needs_consent_while_its_pods_serve(
    prod: FakeProduction, program: FakeProgram, command: str
) -> None:
    program.up({f"{API}.replicas": 0})
    program.edit({f"{API}.replicas": 2})
    program.ends["bbbbbbb"] = "fails halfway"
    assert prod.ops("deploy bbbbbbb --yes --no-rollback") == 4
    prod.refuses(f"{command} --yes", "DANGER: api will be stopped")


def test_a_repair_stops_a_site_that_was_started_manually_only_with_consent(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    night = Night(prod, monkeypatch)
    prod.edit({"honeydue:release": night.commit(), f"honeydue:{API}.replicas": 0})
    night.pulumi_up()
    night.cluster.deployments["api"].change("kubectl", replicas=2)
    night.cluster.stamp("api")
    night.cluster.settle()

    assert night.ops("repair --yes")[0] == 1

    assert "api will be reverted: it differs in replicas (2 instead of 0)" in dangers(prod)[0]
    assert len(night.serving("api")) == 2


@pytest.mark.parametrize("command", ["rollback", "deploy --settings-only"])
def test_deleting_redis_is_dangerous(
    prod: FakeProduction, program: FakeProgram, command: str
) -> None:
    program.up({f"{API}.calls": ["redis"]})
    program.edit({f"{API}.calls": None})
    prod.refuses(f"{command} --yes", "DANGER: Redis will be deleted")


@pytest.mark.parametrize(
    ("before", "edit"),
    [
        ({f"{API}.replicas": 0}, {f"{API}.replicas": 2}),
        ({"services.digest": JOB | {"suspend": True}}, {"services.digest.suspend": None}),
        ({}, {"services.worker": WORKER, f"{API}.calls": ["redis"]}),
        ({}, {"environment.DB_HOST": "db.vendor.net", "environment.POSTGRES_DB": "app"}),
        ({}, {f"{API}.middlewares": PASSWORD, "secrets.USERS": secure(USERS)}),
    ],
)
def test_the_automatic_rollback_undoes_what_the_failed_deploy_has_added(
    prod: FakeProduction, program: FakeProgram, before: dict[str, Any], edit: dict[str, Any]
) -> None:
    program.up(before)
    program.edit(edit | {"secrets.NEW": secure("a-new-secret")})
    program.ends["bbbbbbb"] = "is killed"  # Its pods may be running.
    assert prod.ops("deploy bbbbbbb --yes") == 3
    assert not dangers(prod)
    assert ("will lose its password" in prod.output) == ("secrets.USERS" in edit)


def test_the_summary_says_that_a_public_singleton_will_be_down(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up({f"{API}.singleton": True, "services.worker": WORKER | {"singleton": True}})
    program.up({"release": "bbbbbbb"})
    assert prod.ops("rollback --dry-run") == 0
    assert re.findall(r"(\w+) will be down until its new pod starts", prod.output) == ["api"]
    program.edit({"services.worker.memory": "1Gi"})
    assert "will be down" not in str(summarize(program.plan_of_the_file()))
    program.edit({"release": "ccccccc"})
    assert "api will be down" in str(summarize(program.plan_of_the_file()))


@pytest.mark.parametrize("today", [{"URL": "https://new.example"}, None])
def test_code_only_keeps_todays_build_arguments_for_the_next_build(
    prod: FakeProduction, program: FakeProgram, today: Any
) -> None:
    program.up({f"{API}.build.args": {"URL": "https://old.example", "OLD": "yes"}})
    program.up({f"{API}.build.args": today, "release": "bbbbbbb"})
    assert prod.ops("rollback --code-only --yes") == 0
    assert prod.setting(f"honeydue:{API}.build.args") == today
    assert program.history.revisions[-1].images == program.history.revision(2).images
    assert "The next deploy will build" in prod.output
    assert not program.history.replaced.get(4), "another clone's file does not look stale"

    assert prod.ops("deploy --settings-only --yes") == 0

    assert program.running() == program.history.revision(2).commit
    assert program.history.revisions[-1].images != program.history.revision(2).images
    assert program.is_in_sync()


def test_an_argument_that_is_added_after_a_code_only_rollback_is_built(
    prod: FakeProduction, program: FakeProgram
) -> None:
    """A NEXT_PUBLIC_ variable needs its argument, but that must not block the rollback."""
    setting = {"NEXT_PUBLIC_KEY": "abc"}
    edits = {f"{API}.build.args": setting, f"{API}.environment": setting}
    program.up({**edits, "release": "bbbbbbb"})
    assert prod.ops("rollback --code-only --yes") == 0
    program.edit(dict.fromkeys(edits))
    assert not program.plan_of_the_file().diff.changes_images

    program.edit(edits)

    assert program.plan_of_the_file().diff.changes_images


def test_the_fix_for_the_setting_leaves_a_public_service_off_that_was_off_before(
    prod: FakeProduction, program: FakeProgram
) -> None:
    admin = WORKER | {"port": 80, "hosts": ["admin"], "replicas": 0}
    program.up(SITE | {"services.admin": admin})
    program.up({"stopped": True})

    paste_the_fix(prod)

    assert running(prod) == RUNNING


def test_a_stop_that_failed_before_it_began_does_not_block_the_rollback(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    night = Night(prod, monkeypatch)
    prod.edit({"honeydue:release": night.commit()})
    night.pulumi_up()
    prod.edit({"honeydue:stopped": True})
    night.faults.step = "backup"

    night.ops(f"deploy {night.commit()} --yes")

    assert len(night.serving("api")) == 3
    assert not dangers(prod)
    assert not prod.stack.history().unfinished


def test_a_deploy_onto_a_stopped_site_claims_no_verification(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up({"stopped": True})
    assert prod.ops("deploy bbbbbbb --yes") == 0
    assert "verified" not in prod.output
    assert re.search("skipped +.*no pod runs", prod.output)


def test_a_failed_start_is_not_called_a_stop_that_the_operator_asked_for(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up({"stopped": True})
    program.edit({"stopped": None})
    program.ends["bbbbbbb"] = "fails"
    assert prod.ops("deploy bbbbbbb --yes") == 3
    assert "as you asked" not in prod.output
    assert "and is still stopped" in prod.output


def test_the_summary_announces_a_stop() -> None:
    lines = dict(summarize(after({}).plan(edited(FIRST, {"stopped": True}))))
    assert re.fullmatch("api.* will be stopped, so users will get error 503", lines["stop"])


def test_the_summary_promises_no_canary_for_a_start() -> None:
    newer = edited(FIRST, {"release": "bbbbbbb"})
    assert "canary" in str(summarize(after({}).plan(newer)))
    assert "canary" not in str(summarize(after({}, {"stopped": True}).plan(newer)))
