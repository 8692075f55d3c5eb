"""Test that a summary names each skipped step, since a variable may be left in the shell."""

from __future__ import annotations

import re
from typing import Any, Final

import pytest

from honeydue.config.operation import NO_BACKUP, NO_MIGRATION, NO_SCAN, NO_VERIFY, Rebuild
from honeydue.release.planning.plan import Plan
from honeydue.release.report.summary import summarize
from rehearsal.home import REPOSITORY
from tests.support.releases import FIRST, after, edited

NEW_COMMIT: Final = edited(FIRST, {"release": "bbbbbbb"})
LABELS: Final = {
    NO_BACKUP: "backup",
    NO_MIGRATION: "migration",
    NO_SCAN: "scan",
    NO_VERIFY: "verify",
}


def skipped_in(plan: Plan) -> dict[str, str]:
    return {label: text for label, text in summarize(plan) if "skipped" in text}


@pytest.mark.parametrize(("variable", "label"), LABELS.items())
def test_a_deploy_names_the_step_and_the_variable(
    monkeypatch: pytest.MonkeyPatch, variable: str, label: str
) -> None:
    production = after({})
    assert not skipped_in(production.plan(NEW_COMMIT))
    assert skipped_in(production.plan(NEW_COMMIT, skipped=[variable])).keys() == {label}

    monkeypatch.setenv(variable, "1")

    assert variable in skipped_in(production.plan(NEW_COMMIT))[label]


def test_a_rebuild_names_its_skipped_migration() -> None:
    plan = after({}).plan_for(Rebuild(from_file=True, skipped=[NO_MIGRATION]), NEW_COMMIT)
    assert skipped_in(plan)["migration"] == "preDeploy of api will be skipped"


@pytest.mark.parametrize("edits", [{}, {"environment.COLOR": "red"}])
def test_a_step_that_is_not_due_is_not_called_skipped(edits: dict[str, Any]) -> None:
    plan = after({}).plan(edited(FIRST, edits), skipped=[NO_BACKUP, NO_MIGRATION])
    assert not skipped_in(plan)


def test_a_rollback_skips_nothing() -> None:
    assert not skipped_in(after({}, {"release": "bbbbbbb"}).plan_rollback())


def test_no_page_exports_a_variable_that_skips_a_step() -> None:
    pages = (REPOSITORY / "docs").rglob("*.md")
    assert not [page.name for page in pages if re.search("export HONEYDUE_NO_", page.read_text())]
