"""Test what a summary and the list of releases say about commits. These tests use real git."""

from __future__ import annotations

import re
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from honeydue.release.planning.plan import Hold
from honeydue.release.report.announcement import announce, preview_summary
from honeydue.release.report.summary import render, split_warnings
from tests.support.commits import Repository
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram


@pytest.fixture
def web(tmp_path: Path, program: FakeProgram) -> Repository:
    web = Repository(tmp_path / "web")
    build = {"path": str(web.folder), "commit": web.commit("Draw a page", page="1")}
    program.up({"services.web": {"build": build}})
    return web


def test_the_releases_have_each_subject_and_the_commits_of_a_second_repository(
    prod: FakeProduction, program: FakeProgram, app: Repository, web: Repository
) -> None:
    program.up({"release": app.commit("Fix \x1b[2Jthe tasks " + "again " * 30, tasks="2")})

    assert prod.ops("releases") == 0

    newest = prod.output.partition(app.head)[2]
    assert re.search(f'"Fix .*the tasks again .*…"\n +web: {web.head} "Draw a page"\n', newest)
    assert '"Begin"' in prod.output
    assert "\x1b" not in prod.output
    assert max(map(len, prod.output.splitlines())) <= 80


def test_without_the_checkouts_the_releases_and_a_rollback_have_only_hashes(
    prod: FakeProduction, program: FakeProgram, app: Repository, web: Repository
) -> None:
    old, new, of_web = app.head, app.commit("Fix the tasks", tasks="2"), web.head
    program.up({"release": new})
    shutil.rmtree(app.folder)
    shutil.rmtree(web.folder)

    assert prod.ops("releases") == 0
    assert f"web: {of_web}\n" in prod.output
    assert prod.ops("rollback --dry-run") == 0
    assert f"commit     {new} → {old}\n" in prod.output


def test_a_warning_leaves_the_summary_with_its_further_lines() -> None:
    summary = [("warning", "a typo"), ("", "fix: this"), ("database", "is kept"), ("", "as it is")]
    assert split_warnings(summary) == (summary[2:], ["a typo\n  fix: this"])


def test_a_warning_of_the_summary_is_one_of_pulumis(
    program: FakeProgram, monkeypatch: pytest.MonkeyPatch
) -> None:
    summaries: list[str] = []
    warnings: list[str] = []
    monkeypatch.setattr("pulumi.log.info", summaries.append)
    monkeypatch.setattr("pulumi.log.warn", warnings.append)
    monkeypatch.setattr("pulumi.runtime.is_dry_run", lambda: False)
    text = "could not check which cluster serves the traffic"

    announce(replace(program.plan_of_the_file(), hold=Hold(notes=[("warning", text)])))

    assert text in warnings
    assert text not in summaries[0]


def test_a_deploys_summary_has_the_new_hash_once(
    prod: FakeProduction, program: FakeProgram, app: Repository
) -> None:
    old, new = app.head, app.commit("Fix the tasks", tasks="2")
    program.edit({"release": new})
    text = render(preview_summary(program.plan_of_the_file(), prod.folder))
    assert text.startswith(f'commit     {old} → {new} "Fix the tasks"\n')
    assert (text.count(new), text.count("Fix the tasks")) == (1, 1)


def test_a_rollback_has_the_subjects_in_each_repository(
    prod: FakeProduction, program: FakeProgram, app: Repository, web: Repository
) -> None:
    old, old_web = app.head, web.head
    new, new_web = app.commit("Fix the tasks", tasks="2"), web.commit("Fix the page", page="2")
    program.up({"release": new, "services.web.build.commit": new_web})

    assert prod.ops("rollback --dry-run") == 0

    assert f'commit     {new} "Fix the tasks" → {old} "Begin"\n' in prod.output
    assert f'commit     web: {new_web} "Fix the page" → {old_web} "Draw a page"\n' in prod.output
    assert prod.output.count(new_web) == 1


def advice_for_the_checkout(prod: FakeProduction, program: FakeProgram) -> str:
    """Return the arguments of the `ops` command in the summary's last line."""
    label, text = preview_summary(program.plan_of_the_file(), prod.folder)[-1]
    assert label == "checkout"
    return text.partition(": ops ")[2]


def test_the_advice_for_a_checkout_that_is_ahead_deploys_it(
    prod: FakeProduction, program: FakeProgram, app: Repository, web: Repository
) -> None:
    for checkout, setting in ((app, "release"), (web, "services.web.build.commit")):
        checkout.commit("One more", more="1")
        assert prod.ops(f"{advice_for_the_checkout(prod, program)} --yes") == 0
        assert program.running(setting) == checkout.head


def test_the_advice_for_a_checkout_without_the_running_hotfix_keeps_the_hotfix(
    prod: FakeProduction, program: FakeProgram, app: Repository
) -> None:
    app.git("switch", "--create", "hotfix")
    program.up({"release": app.commit("Fix the tasks", tasks="2")})
    app.git("switch", "main")
    app.commit("A feature", feature="1")

    assert prod.changes_nothing(advice_for_the_checkout(prod, program)) == 0

    assert re.search(r"git -C .* merge", prod.output)
