"""Running code leaves production only by a rollback or with consent. These tests use real git."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path

import pytest
from lightkube.resources.apps_v1 import Deployment

from honeydue.clients.kubernetes.client import TAG_ANNOTATION
from honeydue.production.application.annotations import CHANGED_BY
from honeydue.release.planning.dangers import list_choices
from honeydue.release.report.announcement import preview_summary
from honeydue.release.report.summary import render
from tests.support.commits import Repository
from tests.support.fake_night import Night
from tests.support.fake_production import NODES, FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_switch import Damaged
from tests.support.fake_workloads import add_deployment


def paste(prod: FakeProduction) -> None:
    (command,) = re.findall(r": (git -C .*)", prod.output)
    subprocess.run(command, shell=True, check=True, stdin=subprocess.DEVNULL)


def test_a_month_of_git_habits_meets_a_danger_only_where_code_is_lost(
    prod: FakeProduction, program: FakeProgram, app: Repository
) -> None:
    def deploy() -> None:
        assert prod.ops("deploy --yes") == 0, prod.output
        assert program.running() == app.head

    app.git("switch", "--create", "squashed")
    app.commit("Start the reminders", reminders="draft")
    app.commit("Finish the reminders", reminders="daily")
    deploy()
    app.git("switch", "main")
    app.git("merge", "--squash", "squashed")
    app.commit("Add reminders")
    app.commit("Remind weekly", reminders="weekly")
    deploy()

    app.git("switch", "--create", "rebased")
    app.commit("Add photos", photos="jpeg")
    deploy()
    app.git("switch", "main")
    app.commit("Add notes", notes="plain")
    app.git("rebase", "main", "rebased")
    deploy()
    app.git("switch", "main")
    app.git("merge", "--no-ff", "--no-edit", "rebased")
    deploy()
    app.git("revert", "--no-edit", "rebased")
    deploy()

    program.ends[app.commit("Add exports", exports="crash")] = "fails"
    assert prod.ops("deploy --yes") == 3
    app.commit("Add exports", "--amend", exports="csv")
    deploy()

    app.git("switch", "--create", "forgotten")
    picked, hotfix = app.commit("Fix a typo", notes="fine"), app.commit("Fix tasks", tasks="2")
    deploy()
    app.git("switch", "main")
    app.commit("Add sharing", sharing="on")
    app.git("cherry-pick", picked)
    prod.refuses("deploy --yes", f"may lack these commits:\n  {hotfix} Fix tasks\n")
    assert "Fix a typo" not in prod.output
    assert program.running() == hotfix
    paste(prod)
    deploy()


@pytest.mark.parametrize("option", ["--depth=1", "--single-branch"])
def test_a_partial_clone_is_told_how_to_fetch_the_running_commit(
    prod: FakeProduction, program: FakeProgram, app: Repository, tmp_path: Path, option: str
) -> None:
    app.git("switch", "--create", "squashed")
    program.up({"release": app.commit("Add notes", notes="plain")})
    app.git("switch", "main")
    app.commit("Add notes (#1)", notes="plain")
    app.git("clone", option, app.folder.as_uri(), str(tmp_path / "partial"))
    program.edit({"app.path": str(tmp_path / "partial")})
    prod.refuses("deploy --yes", "Git cannot compare")
    paste(prod)
    assert prod.ops("deploy --yes") == 0


@pytest.mark.parametrize("command", ["repair", "rebuild", "rebuild --from-file", "deploy c000001"])
def test_an_interrupted_fix_is_finished_by_the_first_advice(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    night = Night(prod, monkeypatch)
    prod.edit({"honeydue:release": night.commit()})
    night.pulumi_up()
    night.faults.killed_at = "worker is rolled out"
    night.ops(f"deploy {(fix := night.commit())} --yes")

    code, text = night.ops(f"{command} --yes")

    assert code == 1
    advice = re.findall(r"(?m)^ +to .*: (.*)", text)
    assert advice[:2] == [f"ops deploy {fix}", "ops rollback 1"]
    assert night.ops(f"deploy {fix} --yes")[0] == 0
    assert {pod.commit for pod in night.serving("api")} == {fix}


def test_an_interrupted_fix_counts_while_the_cluster_is_unreachable(
    prod: FakeProduction, program: FakeProgram, app: Repository
) -> None:
    program.ends[fix := app.commit("Fix tasks", tasks="2")] = "is killed"
    prod.ops("deploy --yes --no-rollback")
    prod.crash(*NODES)
    prod.ops("deploy --settings-only --dry-run")
    assert f"may lack these commits:\n  {fix} Fix tasks\n" in prod.output


def test_the_interrupted_deploy_of_a_renamed_service_is_finished_with_its_own_commit(
    prod: FakeProduction, program: FakeProgram, app: Repository, tmp_path: Path
) -> None:
    web = Repository(tmp_path / "web")
    first, fix = web.commit("Begin", page="1"), web.commit("Fix the page", page="2")
    service = {"build": {"path": str(web.folder), "commit": first}}
    program.up({"services.web": service})
    program.ends[app.head] = "is killed"
    prod.ops(f"deploy {fix} --service web --yes --no-rollback")
    program.edit({"services.web": None, "services.site": service})
    prod.crash(*NODES)
    prod.ops("deploy --settings-only --dry-run")
    assert f"to finish that deploy: ops deploy {fix} --service site" in prod.output


def test_a_database_switch_drops_an_interrupted_fix_only_with_consent(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(prod.folder)
    damaged = Damaged(prod)
    damaged.program.ends["ccccccc"] = "is killed"
    prod.ops("deploy ccccccc --yes --no-rollback")
    api = damaged.cluster.stored(Deployment, "api")
    api["metadata"]["annotations"] = {CHANGED_BY: str(damaged.program.history.revisions[-1].number)}
    api["status"] = {"availableReplicas": 1}
    switch = "database switch restored --to bbbbbbb --yes --break-lock"
    prod.refuses(switch, "api will lose the pods of the unfinished")


def test_renaming_a_service_does_not_hide_a_loss(
    prod: FakeProduction, program: FakeProgram, tmp_path: Path
) -> None:
    web = Repository(tmp_path / "web")
    first, fix = web.commit("Begin", page="1"), web.commit("Fix the page", page="2")
    program.up({"services.web": {"build": {"path": str(web.folder), "commit": fix}}})
    program.edit({"services.web": None, "services.site": {"build": {"path": str(web.folder)}}})
    prod.refuses(f"deploy {first} --service site --yes", f"{fix} Fix the page")


def test_another_service_of_its_repository_does_not_hide_a_renamed_ones_loss(
    prod: FakeProduction, program: FakeProgram, tmp_path: Path
) -> None:
    web = Repository(tmp_path / "web")
    first, fix = web.commit("Begin", page="1"), web.commit("Fix the page", page="2")
    fixed = {"build": {"path": str(web.folder), "commit": fix}}
    program.up({"services.docs": fixed, "services.web": fixed})
    renamed = {"build": {"path": str(web.folder), "commit": first}}
    program.edit({"services.web": None, "services.site": renamed})
    prod.refuses("deploy --settings-only --yes", "site may lose the code")


@pytest.mark.parametrize("name", ["web", "site"], ids=["the same service", "a renamed one"])
def test_a_deploy_of_only_the_settings_is_offered_if_it_keeps_the_code(
    prod: FakeProduction, program: FakeProgram, tmp_path: Path, name: str
) -> None:
    web = Repository(tmp_path / "web")
    old, fix = web.commit("Add pages", pages="1"), web.commit("Fix pages", pages="2")
    program.up({"services.web": {"build": {"path": str(web.folder), "commit": fix}}})
    program.edit({"services.web": None})
    program.edit({f"services.{name}": {"build": {"path": str(web.folder), "commit": old}}})
    prod.refuses(f"deploy {old} --service {name} --yes", "may lack these commits")
    assert "undo that edit" not in prod.output, "the old commit is also on the command line"
    is_offered = "ops deploy --settings-only" in prod.output
    assert is_offered == (prod.ops("deploy --settings-only --yes") == 0) == (name == "web")


def test_the_summary_lists_ten_commits_as_plain_text(
    prod: FakeProduction, program: FakeProgram, app: Repository
) -> None:
    app.git("switch", "--create", "hotfix")
    program.up({"release": (hotfix := app.commit("Fix \x1b[2Jthe <{%tasks", tasks="2"))})
    app.git("switch", "main")
    added = [app.commit(f"Step {number}") for number in range(12)]
    program.edit({"release": app.head})

    text = render(preview_summary(program.plan_of_the_file(), prod.folder))

    assert re.search(f'{added[-1]} "Step 11"\nincludes +{added[-2]} Step 10\n', text)
    assert re.search(f" {added[1]} Step 1\n +and 1 more\n", text)
    assert re.search(f"may remove +{hotfix} Fix .*the <{{ %tasks", text)
    assert "\x1b" not in text


def test_service_refuses_the_main_repository_and_names_all_services_of_another(
    prod: FakeProduction, program: FakeProgram
) -> None:
    other = {"build": {"path": "../web", "commit": "1111111"}}
    program.up({"services.web": other, "services.docs": other})
    assert prod.ops("deploy bbbbbbb --service api --yes") == 0, "it is the only one"
    program.edit({"services.worker": {"build": {"target": "worker"}}})

    prod.refuses("deploy ccccccc --service worker --yes", "would also deploy api")

    assert "ops deploy ccccccc\n" in prod.output
    program.edit({f"services.{name}.build.commit": "2222222" for name in ("web", "docs")})
    text = render(preview_summary(program.plan_of_the_file(), prod.folder))
    assert re.search("commit +(web, docs|docs, web): 1111111 → 2222222", text)
    assert text.count("2222222") == 1


def test_status_gives_each_services_commit_as_a_field(prod: FakeProduction) -> None:
    add_deployment(prod, "api")["metadata"].setdefault("annotations", {})[TAG_ANNOTATION] = (
        "aaaaaaa"
    )
    prod.ops("status --json")
    status, _ = json.JSONDecoder().raw_decode(prod.output, prod.output.index("{"))
    assert status["services"] == [{"name": "api", "commit": "aaaaaaa"}]


def test_a_doubt_claims_no_loss(
    prod: FakeProduction, program: FakeProgram, app: Repository
) -> None:
    app.git("switch", "--create", "hotfix")
    program.up({"release": (hotfix := app.commit("Fix tasks", tasks="2"))})
    app.git("switch", "main")
    program.edit({"release": app.commit("Fix tasks properly", tasks="3")})

    prod.refuses("deploy --yes", f"{app.head} may lack these commits")

    assert f"{hotfix} Fix tasks\n" in prod.output
    assert not re.search("will lose|lacks", prod.output)
    text = render(preview_summary(program.plan_of_the_file(), prod.folder))
    assert f"may remove {hotfix} Fix tasks" in text
    assert "removes" not in text


def deploy_a_hotfix(prod: FakeProduction, app: Repository) -> str:
    """Deploy a branch, and add another commit to main, which is then checked out."""
    app.git("switch", "--create", "hotfix")
    hotfix = app.commit("Fix tasks", tasks="2")
    assert prod.ops("deploy --yes") == 0
    app.git("switch", "main")
    app.commit("Add notes", notes="1")
    return hotfix


@pytest.mark.parametrize("place", ["ahead", "at the same commit", "main is in a worktree"])
def test_the_advised_merge_changes_only_the_deployed_branch(
    prod: FakeProduction, app: Repository, tmp_path: Path, place: str
) -> None:
    deploy_a_hotfix(prod, app)
    app.git("switch", "--create", "feature")
    if place == "ahead":
        app.commit("Half of billing", billing="1")
    if place == "main is in a worktree":
        app.git("worktree", "add", str(tmp_path / "the tree"), "main")
    feature = app.head
    prod.refuses("deploy main --yes", "merge them into main")

    paste(prod)

    assert app.git("rev-parse", "--short=7", "feature") == feature
    assert prod.ops("deploy main --yes") == 0


def test_a_commit_without_a_branch_is_merged_on_a_new_one(
    prod: FakeProduction, app: Repository
) -> None:
    deploy_a_hotfix(prod, app)
    main = app.commit("Half of billing", billing="1")
    prod.refuses("deploy main~ --yes", "on a new branch")

    paste(prod)

    assert app.git("rev-parse", "--short=7", "main") == main
    assert not (app.folder / "billing").exists()
    assert prod.ops("deploy --yes") == 0


@pytest.mark.parametrize(("tag", "wanted"), [("v1", "v1"), ("3", "2")])
def test_deploying_an_earlier_releases_tag_offers_a_rollback_that_works(
    prod: FakeProduction, program: FakeProgram, app: Repository, tag: str, wanted: str
) -> None:
    first = app.head
    app.git("tag", "--annotate", "--message", "First", tag)
    app.git("branch", "forgotten")
    program.up({"release": app.commit("Two", tasks="2")})

    prod.refuses(f"deploy {tag} --yes", f": ops rollback {wanted}\n")

    assert "merge" not in prod.output
    assert prod.ops(f"rollback {wanted} --yes") == 0
    assert program.running() == first


def test_a_tag_needs_no_valid_stack_file_but_must_be_a_release(
    prod: FakeProduction, program: FakeProgram, app: Repository
) -> None:
    first = app.head
    app.git("tag", "v1")
    app.git("tag", "skipped", app.commit("Two", tasks="2"))
    program.up({"release": app.commit("Three", tasks="3")})
    prod.refuses("rollback skipped --yes", "skipped is not one of the last")
    prod.file.write_text("config: [")
    assert prod.ops("rollback v1 --yes") == 0
    assert program.running() == first


def test_a_stale_stack_file_is_not_offered_a_rollback(
    program: FakeProgram, app: Repository
) -> None:
    first = app.head
    program.up({"release": app.commit("Fix tasks", tasks="2")})
    program.edit({"release": first})
    assert "rollback" not in list_choices(program.plan_of_the_file().dangers)


def test_code_only_passes_over_changes_of_the_settings(
    prod: FakeProduction, program: FakeProgram, app: Repository
) -> None:
    first, good = app.head, app.commit("Two", tasks="2")
    program.up({"release": good})
    program.up({"release": app.commit("A bug", tasks="3")})
    program.up({"environment.DEBUG": "true"})
    program.up({"services.cache": {"image": "example/cache@sha256:" + "a" * 64}})

    for commit in (good, first):
        assert prod.ops("rollback --code-only --yes") == 0, prod.output
        assert (program.running(), program.running("environment.DEBUG")) == (commit, "true")


@pytest.mark.parametrize("is_rebased", [False, True])
def test_the_summary_marks_each_rolled_back_commit_that_returns(
    prod: FakeProduction, program: FakeProgram, app: Repository, is_rebased: bool
) -> None:
    app.git("switch", "--create", "billing")
    app.commit("Charge twice", billing="2")
    program.up({"release": app.commit("Send receipts", receipts="1")})
    assert prod.ops("rollback --yes") == 0
    if is_rebased:
        app.git("switch", "main")
        app.commit("Add notes", notes="1")
        app.git("rebase", "main", "billing")
    for number in range(11):
        program.edit({"release": app.commit(f"Step {number}", step=str(number))})

    text = render(preview_summary(program.plan_of_the_file(), prod.folder))

    assert re.findall(r"\w{7} (.*) \(was rolled back\)", text) == ["Send receipts", "Charge twice"]


@pytest.mark.parametrize("command", ["deploy --yes", "deploy HEAD --yes"])
def test_a_deploy_from_another_worktree_asks_which_commit_is_meant(
    prod: FakeProduction,
    program: FakeProgram,
    app: Repository,
    monkeypatch: pytest.MonkeyPatch,
    command: str,
) -> None:
    tree = app.folder.with_name("fix")
    app.git("worktree", "add", "-b", "hotfix", str(tree))
    app.git("-C", str(tree), "commit", "--allow-empty", "--message", "Hotfix")
    hotfix, unfinished = app.git("rev-parse", "--short=7", "hotfix"), app.commit("Half of billing")
    (tree / "src").mkdir()
    monkeypatch.chdir(tree / "src")

    prod.refuses(command, f"to deploy {tree}: ops deploy {hotfix}\n")

    assert f"ops deploy {unfinished}" in prod.output
    assert prod.ops("deploy hotfix --yes") == 0
    assert program.running() == hotfix
    monkeypatch.chdir(app.folder)
    assert prod.ops(command) == 0
