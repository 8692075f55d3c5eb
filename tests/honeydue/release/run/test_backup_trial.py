"""Test that the deploy which changes the backups' settings tries them."""

from __future__ import annotations

from typing import Any, Final

import pytest

from honeydue.config.operation import NO_BACKUP, Rebuild, Repair
from honeydue.release.planning.dangers import DangerKind
from honeydue.release.report.summary import render, summarize
from tests.support import releases
from tests.support.releases import FIRST, after, edited

MISTYPED: Final = {"database.backups.bucket": "mistyped"}
WRONG_PASSWORD: Final = {"database.backups.password": "q7Zk2Lw9Xv4Rb8Nc1Ty6Hs3Jd5Mf0GpAeUo"}


def after_a_failed_backup(edits: dict[str, Any]) -> releases.Production:
    """Return production after the deploy of these edits has failed before it stored a backup."""
    before = after({})
    failed = before.run(before.plan(edited(FIRST, edits), skipped=[NO_BACKUP]), "fails")
    assert not failed.history.revisions[-1].backup
    return failed


@pytest.mark.parametrize("edits", [MISTYPED, WRONG_PASSWORD, {"database.backups.memory": "1Gi"}])
def test_new_settings_are_tried_once(edits: dict[str, Any]) -> None:
    file = edited(FIRST, edits)
    assert after({}).plan(file).backs_up
    assert not after({}).plan(file, skipped=[NO_BACKUP]).backs_up
    assert not after({}, edits).plan(edited(file, {"environment.COLOR": "red"})).backs_up


def test_backups_are_tried_when_they_are_turned_on_and_not_when_they_are_turned_off() -> None:
    off = {"database.backups": False}
    assert after(off).plan(FIRST).backs_up
    assert not after({}).plan(edited(FIRST, off)).backs_up


def test_a_rerun_tries_them_again_even_after_a_rollback() -> None:
    edits = MISTYPED | {"environment.COLOR": "red"}
    failed = after_a_failed_backup(edits)
    rolled_back = failed.run(failed.plan_rollback())
    assert failed.plan(edited(FIRST, edits)).backs_up
    assert rolled_back.plan(edited(FIRST, edits)).backs_up


def test_a_bucket_blocks_no_rollback_repair_or_rebuild() -> None:
    failed, file = after_a_failed_backup(MISTYPED | {"environment.COLOR": "red"}), FIRST
    assert not failed.plan_rollback().backs_up
    for operation in (Repair(), Rebuild(), Rebuild(from_file=True)):
        assert not failed.plan_for(operation, edited(file, MISTYPED)).backs_up


def test_the_correction_of_a_wrong_password_is_no_danger() -> None:
    corrected = after_a_failed_backup(WRONG_PASSWORD).plan(FIRST)
    assert DangerKind.BACKUP_PASSWORD not in [danger.kind for danger in corrected.dangers]
    assert corrected.backs_up


@pytest.mark.parametrize("edits", [MISTYPED, WRONG_PASSWORD])
def test_a_deploy_that_skips_its_backup_has_not_tried_them(edits: dict[str, Any]) -> None:
    before, file = after({}), edited(FIRST, edits)
    skipped = before.run(before.plan(file, skipped=[NO_BACKUP]))
    assert skipped.plan(file).backs_up
    assert not skipped.plan(FIRST).dangers


def test_an_untried_key_does_not_excuse_another_password() -> None:
    key = {"database.backups.accessKey": "another-access-key"}
    plan = after_a_failed_backup(key).plan(edited(FIRST, key | WRONG_PASSWORD))
    assert DangerKind.BACKUP_PASSWORD in [danger.kind for danger in plan.dangers]


def test_a_rollback_does_not_take_the_trial_for_a_sign_of_a_migration() -> None:
    plan = after({}, MISTYPED | {"environment.COLOR": "red"}).plan_rollback()
    assert plan.history.revisions[-1].backup
    assert "migrated" not in render(summarize(plan))
