"""The advice in single situations. tests/ops/test_invariants.py follows it in many more."""

from __future__ import annotations

import re
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any, Final

import pytest

from honeydue.diagnostics.diagnosis import Finding, Kind
from honeydue.release.history import recording
from honeydue.release.planning.next_steps import (
    Situation,
    next_steps,
    render_tracks,
)
from honeydue.release.planning.summary import summarize
from tests.support.releases import FIRST, TIME, End, Production, after, edited, scaled

B: Final = {"release": "bbbbbbb"}
BAD: Final = edited(FIRST, {"release": "badbad0"})
NOW: Final = datetime.fromisoformat(TIME)


def finding(kind: Kind, service: str = "", fix: str = "", **fields: Any) -> Finding:
    return Finding(service or kind.name, "fails", "", "", fix, kind=kind, service=service, **fields)


def advice(production: Production, *findings: Finding, **known: Any) -> str:
    situation = Situation("prod", production.history, findings, production.drifts, now=NOW)
    return render_tracks(next_steps(replace(situation, **known)))


def commands(text: str) -> list[str]:
    return re.findall("(?:ops|pulumi|git) .*", text)


def test_the_cause_is_the_first_finding_in_causal_order() -> None:
    production = after({}).run(after({}).plan(BAD), "fails")
    findings = [
        finding(Kind.ACCESS, fix="ops allow-ip"),
        finding(Kind.STATE, fix="pulumi login"),
        finding(Kind.SERVER),
        finding(Kind.NODE, fix="ops nodes replace honeydue-1"),
        finding(Kind.POD, "redis", "ops logs redis"),
        finding(Kind.RELEASE, "api"),
    ]
    firsts = [commands(advice(production, *findings[n:][::-1]))[0] for n in range(len(findings))]
    assert firsts == [
        *("ops allow-ip", "pulumi login", "ops rebuild", "ops nodes replace honeydue-1"),
        *("ops logs redis", "ops rollback 1"),
    ]
    assert advice(after({}, B), findings[-1], finding(Kind.DRIFT)) == "ops repair"
    assert (
        advice(after({}, B), findings[-1], finding(Kind.DRIFT, critical=False)) == "ops rollback 1"
    )
    assert not advice(after({}), finding(Kind.OTHER, fix="its own"))


def test_a_dead_node_hides_neither_a_bad_release_nor_the_real_cause_of_errors() -> None:
    found = [finding(Kind.SERVER), finding(Kind.POD, "admin", "?"), finding(Kind.RELEASE, "api")]
    assert commands(advice(after({}, B), *found)) == ["ops rebuild", "ops rollback 1"]
    redis = finding(Kind.POD, "redis", "ops logs redis")
    assert commands(advice(after({}, B), *found, redis)) == ["ops rebuild", "ops logs redis"]


def test_a_rollback_is_suggested_only_for_a_recent_release_that_changed_the_service() -> None:
    api, redis = finding(Kind.RELEASE, "api"), finding(Kind.RELEASE, "redis")
    production = after({}, B)
    assert advice(production, api) == "ops rollback 1"
    assert advice(production, api, now=NOW + timedelta(days=2)) == "ops logs api"
    assert advice(production, api, redis) == "ops logs redis"
    assert advice(after({}, {"redis.memory": "64Mi"}), api, redis) == "ops rollback 1"
    assert advice(after({}), api) == "ops logs api"


def test_a_manual_change_explains_the_pods_of_a_called_service() -> None:
    production = replace(after({}), drifts=(scaled("redis", 2),))
    assert advice(production, finding(Kind.POD, "redis", "?"), finding(Kind.DRIFT)) == "ops repair"


def test_nothing_is_suggested_while_another_command_runs() -> None:
    production = after({}).run(after({}).plan(BAD), "is killed")
    assert not advice(production, is_busy=True)
    assert advice(production, finding(Kind.DRIFT), is_busy=True).startswith("wait for")


@pytest.mark.parametrize("end", ["times out", "is killed"])
def test_a_rollback_that_was_not_at_fault_is_retried(end: End) -> None:
    production = after({}, B)
    assert advice(production.run(production.plan_rollback(), end)) == "ops rollback 1"


def test_a_failed_rollback_offers_the_backup_before_the_first_migration_last() -> None:
    production = after({}, B, {"release": "ccccccc"})
    plan = production.plan_rollback("1")
    assert re.findall(r"migration.*?Backup (\w+)", str(summarize(plan))) == ["backup2", "backup3"]
    assert commands(advice(production.run(plan, "fails"))) == [
        "ops deploy",
        "ops rollback 3 --allow-danger",
        "ops rollback 1",
        "ops database restore backup2 honeydue_before_2",
    ]


@pytest.mark.parametrize(
    ("second", "backups"), [("badbad0", ["backup2"]), ("badbad1", ["backup4", "backup2"])]
)
def test_no_suggested_backup_contains_the_migration(second: str, backups: list[str]) -> None:
    production = after({})
    for commit, end in (("badbad0", "passes"), (second, "fails")):
        production = production.run(production.plan(edited(FIRST, {"release": commit})), "fails")
        production = production.run(production.plan_rollback(), end)  # type: ignore[arg-type]  # an End
    assert re.findall(r"ops database restore (\w+)", advice(production)) == backups


def test_without_a_backup_of_the_deploy_the_operator_chooses_one() -> None:
    production = after({}, {**B, "database.backups": None})
    assert advice(production.run(production.plan_rollback(), "fails")).endswith("ops database")


def test_a_rebuild_warns_of_a_migration_and_then_offers_the_api_that_worked() -> None:
    production = after({}).run(after({}).plan(BAD), "fails halfway")
    rebuild = production.plan_restore("rebuild", FIRST)
    assert "revision 2 (badbad0) ran a migration" in str(summarize(rebuild))
    failed = production.run(rebuild, "fails")
    stop = "pulumi config set --path honeydue:services.worker.replicas 0"
    assert f"{stop} && ops deploy badbad0" in commands(advice(failed))
    assert commands(advice(failed, finding(Kind.SERVER)))[0] == "ops rebuild --from-file"


def test_a_rebuild_that_would_revert_a_rotation_offers_the_file_without_its_commit() -> None:
    file = edited(BAD, {"secrets.POSTGRES_PASSWORD": "a-rotated-one"})
    production = after({}).run(after({}).plan(file), "fails halfway")
    text = advice(production, finding(Kind.SERVER), file=file, cluster_responds=False)
    assert commands(text) == [
        "pulumi config set honeydue:release aaaaaaa && ops rebuild --from-file",
        "ops rebuild --allow-danger",
    ]
    assert text.endswith("DANGER: secrets.POSTGRES_PASSWORD will return to an earlier value")


def test_a_fix_that_deploys_the_file_mentions_its_other_edits() -> None:
    redis = finding(Kind.POD, "redis", "the fix", change={"honeydue:redis.memory": "1Gi"})
    assert advice(after({}), redis, file=BAD) == "the fix", "its commit will not be deployed"
    text = advice(after({}), redis, file=edited(FIRST, {"environment.EMAIL_PORT": "2525"}))
    assert "also apply your stack file's environment.EMAIL_PORT: the fix" in text


@pytest.mark.parametrize(
    ("end", "fix"),
    [("is killed", "ops repair && pulumi up"), ("fails", "ops deploy --no-rollback")],
)
def test_an_unfinished_first_deploy_is_resumed(end: End, fix: str) -> None:
    assert commands(advice(Production().run(Production().plan(FIRST), end)))[0] == fix


def test_a_fix_for_redis_is_not_blamed_for_the_errors_that_it_ended() -> None:
    production = after({}, {"redis.memory": "1Gi"})
    assert advice(production, finding(Kind.RELEASE, "api")) == "ops logs api"


def test_an_unfinished_rebuild_from_the_file_is_not_reverted_without_consent() -> None:
    file = edited(FIRST, {"secrets.POSTGRES_PASSWORD": "a-rotated-one"})
    production = after({}).run(after({}).plan(file, action="rebuild"), "times out")
    assert commands(advice(production, file=file))[:2] == [
        "ops rebuild --from-file",
        "ops rebuild --allow-danger",
    ]


def test_a_restore_that_keeps_failing_offers_another_revision() -> None:
    production = after({}, B)
    for _ in range(2):
        production = production.run(production.plan_rollback(), "times out")
    assert commands(advice(production)) == ["ops rollback 1", "ops releases"]


@pytest.mark.parametrize("section", ["database", "redis", "services"])
def test_a_malformed_stack_file_does_not_prevent_advice(section: str) -> None:
    file = {**FIRST, f"honeydue:{section}": "not a section"}
    redis = finding(Kind.POD, "redis", "the fix", change={"honeydue:redis.memory": "1Gi"})
    for cause in (redis, finding(Kind.DRIFT), finding(Kind.SERVER)):
        assert advice(after({}), cause, file=file)


def test_a_rejected_login_neither_cancels_a_rollback_nor_is_waived_by_one() -> None:
    production = after({}, B)
    failed = production.run(production.plan_rollback(), "fails").history
    history = recording.with_results(failed, failed_login=True, required_logins=("url",))
    repair = replace(production, history=history).plan_restore("repair", history.config)
    assert repair.release.commit == "aaaaaaa"
    unverified = repair.operation.model_copy(update={"no_verify": True})
    assert replace(repair, operation=unverified).required_logins([]) == {"url"}
