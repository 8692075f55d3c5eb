"""Test what `ops` says about backups whose bucket or password is wrong."""

from __future__ import annotations

import io
from datetime import UTC, datetime

import pytest

from honeydue.ops.setup import questions
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import resource
from tests.support.fake_workloads import BACKUPS, Jobs


def test_status_reports_a_bucket_that_a_repair_has_applied_without_trying_it(
    prod: FakeProduction,
) -> None:
    def fixes() -> list[str]:
        return [found["fix"] for found in prod.findings() if "database's" in found["about"]]

    Jobs(prod)
    program = FakeProgram(prod)
    program.up({})
    created = datetime.now(UTC).isoformat()
    job = resource("kubernetes:batch/v1:CronJob", "database-backup", created=created)
    prod.pulumi.resources.append(job)
    prod.install_tool("restic", "exit 10")
    assert fixes() == [], "a new product has no tables to back up"

    program.edit({"database.backups.bucket": "mistyped"})
    assert prod.ops("repair --yes") == 0

    assert fixes() == ["ops database backup"]

    program.edit({"database.backups.bucket": BACKUPS["bucket"]})
    assert "ops deploy --settings-only" in fixes(), "the nightly job still has the mistyped bucket"


def test_no_error_advises_generating_the_password(prod: FakeProduction) -> None:
    Jobs(prod)
    prod.pulumi.resources = []
    prod.edit({questions.BACKUP_PASSWORD: "CHANGE_ME"})
    prod.refuses("rebuild --dry-run", f"--secret --path {questions.BACKUP_PASSWORD}")
    assert "openssl rand" not in prod.output


def test_a_rebuild_does_not_offer_to_skip_the_backup_for_a_wrong_password(
    prod: FakeProduction,
) -> None:
    Jobs(prod)
    prod.pulumi.resources = []
    prod.install_tool("restic", "exit 12")
    prod.refuses("rebuild --yes --allow-danger --stack prod", "wrong password")
    assert "NO_BACKUP" not in prod.output


@pytest.mark.parametrize("answer", [BACKUPS["password"], "none"])
def test_init_asks_for_the_password_of_a_bucket_that_may_have_backups(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch, answer: str
) -> None:
    Jobs(prod)
    prod.edit({questions.BACKUP_PASSWORD: "CHANGE_ME"})
    monkeypatch.setattr("sys.stdin", io.StringIO(f"too-short\n{answer}\n"))
    stack = prod.stack

    questions.fill(stack, questions.backup_questions(stack))

    stored = prod.setting(questions.BACKUP_PASSWORD)
    assert len(stored) >= 32
    assert (stored == answer) == (answer != "none")
