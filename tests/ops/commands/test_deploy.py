"""Test `ops deploy` and `ops rollback` with a real settings file and a fake Pulumi engine.

tests/e2e tests these commands on a cluster.
"""

from __future__ import annotations

import re
import subprocess
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from unittest import mock

import pytest
import typer
from pulumi.automation import OpType

from honeydue.clients.pulumi.state import State
from honeydue.errors import OpsError, UnreachableError
from honeydue.release.drift import detection
from honeydue.release.run.inputs import Request
from honeydue.release.run.inspection import inspect_cluster
from ops.commands import releases
from ops.commands.deploy import deploy
from ops.commands.rollback import rollback
from tests.support.fake_stack import FakeStack, fake_stack
from tests.support.program import Vendors
from tests.support.releases import FIRST, PASSWORD, USERS, End, Production, edited, scaled

Output = pytest.CaptureFixture[str]


@pytest.fixture
def stack(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeStack:
    return fake_stack(tmp_path, monkeypatch)


def refusal(stack: FakeStack, command: Callable[..., object], *words: str, **options: bool) -> str:
    """Return the error of a command that must refuse to make changes, even with --yes."""
    before = (stack.history(), stack.settings.file.read_text())
    with pytest.raises(OpsError) as refused:
        command(stack, *words, yes=True, **options)
    assert (stack.history(), stack.settings.file.read_text()) == before
    return str(refused.value)


def test_a_deploy_leaves_the_same_history_as_pulumi_up(stack: FakeStack, capsys: Output) -> None:
    edits = {"environment.EMAIL_PORT": "2525", "dns.ssl": "full"}
    before = stack.fake.production
    stack.release("bbbbbbb", edits)
    assert stack.fake.production == before.run(
        before.plan(edited(FIRST, {**edits, "release": "bbbbbbb"}))
    )
    assert stack.is_as_its_file()
    assert stack.settings.written()["honeydue:images"] == stack.history().releases[2].digests
    releases.show(stack)
    line = r"2 +2026-12-27 03:00 +anna@laptop +deploy +deployed +bbbbbbb +backup2 .*PORT, commit"
    assert re.search(line, capsys.readouterr().out)


def test_a_bad_commit_before_a_restored_database_and_a_rotated_password(
    stack: FakeStack, capsys: Output
) -> None:
    stack.release("bbbbbbb", {})
    edits = {"environment.POSTGRES_DB": "restored", "secrets.POSTGRES_PASSWORD": "a-rotated-one"}
    stack.release("bbbbbbb", edits)
    capsys.readouterr()
    suggestions = re.findall("ops rollback .*", refusal(stack, rollback))
    assert suggestions == ["ops rollback 1 --code-only", "ops rollback --allow-danger"]
    assert re.search(
        "(?s)POSTGRES_PASSWORD will return.*database will change", capsys.readouterr().out
    )
    assert "already running" in refusal(stack, rollback, code_only=True)
    assert rollback(stack, "1", code_only=True, yes=True) == 0
    assert stack.running() == "aaaaaaa"
    assert {path: stack.running(path) for path in edits} == edits
    assert stack.is_as_its_file()
    assert stack.history().revisions[-1].code_only


def test_a_commit_with_basic_auth_and_another_host_for_admin(
    stack: FakeStack, capsys: Output
) -> None:
    guard = {"services.admin.middlewares": PASSWORD, "secrets.USERS": USERS}
    access = {"dns.adminHosts": ["panel"], "dns.adminEmails": ["me@myhoneydue.com"]}
    stack.release("bbbbbbb", {"services.admin.hosts": ["panel"], **guard, **access})
    capsys.readouterr()
    refusal(stack, rollback)
    assert re.findall("DANGER: (.*)", capsys.readouterr().out) == [
        "admin.myhoneydue.com/ will lose Cloudflare Access",
        "admin.myhoneydue.com/ will lose its password",
        "host panel.myhoneydue.com will be removed",
    ]
    assert rollback(stack, yes=True, allow_danger=True) == 0
    assert stack.is_as_its_file()


def test_a_commit_with_the_four_b2_settings(stack: FakeStack) -> None:
    paths = (
        "environment.B2_BUCKET_NAME",
        "environment.B2_ENDPOINT",
        "secrets.B2_KEY_ID",
        "secrets.B2_APP_KEY",
    )
    four = {path: stack.running(path) for path in paths}
    stack.release("bbbbbbb", dict.fromkeys(four))
    stack.release("ccccccc", four)
    assert rollback(stack, yes=True) == 0
    assert {stack.running(path) for path in four} == {None}
    assert stack.is_as_its_file()


def test_a_commit_with_another_mail_vendor(stack: FakeStack) -> None:
    new = {
        "environment.EMAIL_HOST": "smtp.other.net",
        "secrets.EMAIL_HOST_PASSWORD": "the-other-one",
    }
    old = {path: stack.running(path) for path in new}
    stack.release("bbbbbbb", new)
    refusal(stack, rollback)
    assert rollback(stack, yes=True, allow_danger=True) == 0
    assert {path: stack.running(path) for path in new} == old


def test_an_older_settings_file_as_in_a_second_clone(stack: FakeStack, capsys: Output) -> None:
    stack.release("bbbbbbb", {})
    stack.edit({"database.backups": None, "environment.EMAIL_PORT": "2525"})
    assert rollback(stack, yes=True) == 0
    assert stack.running("database.backups")
    (copy,) = re.findall("The old file is saved as (.*)", capsys.readouterr().out)
    assert "2525" in Path(copy).read_text()
    assert "--allow-danger" in refusal(stack, deploy, "bbbbbbb")


def test_a_broken_settings_file_does_not_block_a_rollback(stack: FakeStack, capsys: Output) -> None:
    stack.release("bbbbbbb", {})
    stack.settings.file.write_text("half an edit: {")
    rollback(stack, yes=True)
    assert stack.running() == "aaaaaaa"
    assert "was not written" in capsys.readouterr().out


def test_a_rollback_that_changes_hosts_is_refused_without_cloudflare(
    stack: FakeStack, monkeypatch: pytest.MonkeyPatch
) -> None:
    stack.release("bbbbbbb", {"services.api.hosts": ["api"]})
    monkeypatch.setattr(
        "ops.commands.rollback.Cloudflare", mock.Mock(side_effect=UnreachableError("silence"))
    )
    assert "--code-only" in refusal(stack, rollback)
    assert rollback(stack, yes=True, code_only=True) == 0


def test_a_vendors_outage_blocks_only_a_deploy_that_changes_its_resources(
    stack: FakeStack, vendors: Vendors, monkeypatch: pytest.MonkeyPatch
) -> None:
    for app in (vendors.hetzner.cloud.app, vendors.cloudflare.app):
        app.refuse("unavailable", times=5000)
    step = mock.Mock(op=OpType.UPDATE)
    monkeypatch.setattr(stack.engine, "preview", lambda *_, **__: [step])
    step.type = "hcloud:index/firewall:Firewall"
    assert "Hetzner" in refusal(stack, deploy, "bbbbbbb")
    step.type = "cloudflare:index/dnsRecord:DnsRecord"
    assert "Cloudflare" in refusal(stack, deploy, "bbbbbbb")
    step.op = OpType.SAME
    assert deploy(stack, "bbbbbbb", yes=True) == 0


def test_a_failed_deploy_rolls_back_and_leaves_the_file_unchanged(stack: FakeStack) -> None:
    stack.edit({"environment.EMAIL_PORT": "2525"})
    text = stack.settings.file.read_text()
    assert deploy(stack, "badbad0", yes=True) == 3
    assert (stack.running(), stack.running("environment.EMAIL_PORT")) == ("aaaaaaa", None)
    assert not stack.history().unfinished_deploys
    assert stack.settings.file.read_text() == text


def test_without_a_rollback_or_after_a_failed_one_the_release_is_unfinished(
    stack: FakeStack,
) -> None:
    with pytest.raises(OpsError, match="cannot start"):
        deploy(stack, "badbad0", yes=True, no_rollback=True)
    assert stack.history().unfinished_deploys
    stack.fake.ends["aaaaaaa"] = "fails"
    with pytest.raises(OpsError, match="the rollback failed too"):
        deploy(stack, "badbad0", yes=True)
    with pytest.raises(OpsError, match=r"(?s)needs a decision.*ops database restore backup2"):
        deploy(stack, "badbad0", yes=True)


def test_a_url_that_failed_before_causes_no_rollback_and_no_success(stack: FakeStack) -> None:
    stack.fake.ends["bbbbbbb"] = "was broken"
    assert deploy(stack, "bbbbbbb", yes=True) == 5
    assert stack.running() == "bbbbbbb"


def test_an_edit_during_a_rollout_is_kept_and_not_deployed(stack: FakeStack) -> None:
    stack.fake.meanwhile = lambda: stack.edit({"environment.EMAIL_PORT": "2525"})
    stack.release("bbbbbbb", {})
    assert stack.running("environment.EMAIL_PORT") is None
    assert "2525" in stack.settings.file.read_text()


@pytest.mark.parametrize("dry_run", [True, False])
def test_a_declined_deploy_changes_nothing(
    stack: FakeStack, dry_run: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("ops.commands.deploy.confirmed", lambda *_, **__: False)
    assert deploy(stack, "bbbbbbb", dry_run=dry_run) == (0 if dry_run else 1)
    assert (stack.running(), stack.settings.written()) == ("aaaaaaa", FIRST)


def test_a_release_deployed_during_the_prompt_is_not_overwritten(
    stack: FakeStack, monkeypatch: pytest.MonkeyPatch
) -> None:
    def yes_but_late(*_: object, **__: object) -> bool:
        stack.edit({"release": "ccccccc"})
        stack.engine.up(Request(), message="a colleague's")
        return True

    monkeypatch.setattr("ops.commands.deploy.confirmed", yes_but_late)
    with pytest.raises(OpsError, match="since the plan was shown"):
        deploy(stack, "bbbbbbb")
    assert stack.running() == "ccccccc"


def test_a_deploy_without_a_revision_to_roll_back_to_is_refused(stack: FakeStack) -> None:
    stack.fake.production = Production()
    assert "pulumi up" in refusal(stack, deploy, "bbbbbbb")


def test_the_service_option_selects_the_repository_of_the_commit(stack: FakeStack) -> None:
    stack.edit({"services.web": {"build": {"path": "../web"}}})
    assert deploy(stack, "bbbbbbb", service="web", yes=True) == 0
    assert (stack.running(), stack.running("services.web.build.commit")) == ("aaaaaaa", "bbbbbbb")


def test_rollback_restores_access_and_hosts_that_a_failed_deploy_removed(
    stack: FakeStack,
) -> None:
    access = {"dns.adminHosts": ["admin"], "dns.adminEmails": ["me@myhoneydue.com"]}
    stack.release("bbbbbbb", access)
    before = stack.history().deployed_release
    stack.edit({**dict.fromkeys(access), "dns.suffix": "x"})
    assert deploy(stack, "badbad0", yes=True, allow_danger=True) == 3
    assert stack.history().deployed_release == before
    assert rollback(stack, "2", yes=True) == 0
    assert stack.is_as_its_file()


def test_an_unfinished_code_rollback_does_not_resume_as_a_full_rollback(stack: FakeStack) -> None:
    stack.release("bbbbbbb", {"environment.EMAIL_PORT": "2525"})
    stack.fake.ends["aaaaaaa"] = "times out"
    with pytest.raises(OpsError):
        rollback(stack, code_only=True, yes=True)
    stack.fake.ends.clear()
    assert rollback(stack, yes=True) == 0
    assert (stack.running(), stack.running("environment.EMAIL_PORT")) == ("aaaaaaa", "2525")


@pytest.mark.parametrize("end", ["fails", "fails halfway"])
def test_a_new_password_is_rolled_back_automatically_unless_it_is_live(
    stack: FakeStack, end: End
) -> None:
    stack.edit({"secrets.POSTGRES_PASSWORD": "a-rotated-one"})
    stack.fake.ends["badbad0"] = end
    if end == "fails":
        assert deploy(stack, "badbad0", yes=True) == 3
        assert deploy(stack, "badbad0", yes=True) == 3, "a retry needs no consent"
        return
    with pytest.raises(OpsError, match="ops rollback 1 --code-only\n"):
        deploy(stack, "badbad0", yes=True)
    assert rollback(stack, "1", code_only=True, yes=True) == 0
    assert stack.running("secrets.POSTGRES_PASSWORD") == "a-rotated-one"


def test_code_only_is_not_offered_as_a_way_to_keep_a_manual_change(stack: FakeStack) -> None:
    stack.release("bbbbbbb", {})
    stack.fake.production = replace(stack.fake.production, drifts=(scaled("worker", 0),))
    advice = refusal(stack, rollback)
    assert "--code-only" not in advice
    assert "worker.replicas 0 && ops deploy --settings-only\n" in advice


def test_the_failed_fix_of_a_stopped_worker_does_not_start_the_old_worker(stack: FakeStack) -> None:
    stack.fake.production = replace(stack.fake.production, drifts=(scaled("worker", 0),))
    stack.fake.ends["badbad0"] = "fails halfway"
    assert "ops deploy badbad0 --allow-danger" in refusal(stack, deploy, "badbad0")
    with pytest.raises(OpsError, match="was not rolled back"):
        deploy(stack, "badbad0", yes=True, allow_danger=True)


def test_a_manual_change_during_the_prompt_is_not_reverted(
    stack: FakeStack, monkeypatch: pytest.MonkeyPatch
) -> None:
    def confirm_late(*_: object, **__: object) -> bool:
        stack.fake.production = replace(stack.fake.production, drifts=(scaled("worker", 0),))
        return True

    monkeypatch.setattr("ops.commands.deploy.confirmed", confirm_late)
    assert "since the plan was shown" in refusal(stack, deploy, "bbbbbbb")


def test_a_deploy_without_a_terminal_needs_yes(stack: FakeStack) -> None:
    with pytest.raises(OpsError, match="without a terminal"):
        deploy(stack, "bbbbbbb")
    assert stack.running() == "aaaaaaa"


def test_settings_only_keeps_the_running_commits_of_every_repository(stack: FakeStack) -> None:
    stack.edit({"services.web": {"build": {"path": "../web"}}})
    assert deploy(stack, "1111111", service="web", yes=True) == 0
    failed = {"release": "badbad0", "services.web.build.commit": "2222222"}
    stack.edit({**failed, "environment.EMAIL_PORT": "2525"})
    assert deploy(stack, settings_only=True, yes=True) == 0
    assert list(map(stack.running, failed)) == ["aaaaaaa", "1111111"]
    assert stack.running("environment.EMAIL_PORT") == "2525"
    assert stack.is_as_its_file()
    with pytest.raises(typer.BadParameter):
        deploy(stack, "bbbbbbb", settings_only=True, yes=True)


def test_an_ancestor_of_the_running_commit_is_dangerous(stack: FakeStack, tmp_path: Path) -> None:
    def git(*words: str) -> str:
        command = ["git", "-C", str(tmp_path), "-c", "user.name=a", "-c", "user.email=a@b.c"]
        return subprocess.check_output([*command, *words], text=True).strip()

    def commit(message: str) -> str:
        git("commit", "--allow-empty", "--no-gpg-sign", "--message", message)
        return git("rev-parse", "--short=7", "HEAD")

    git("init", "--quiet")
    skipped, running = commit("never deployed"), commit("running")
    git("reset", "--hard", skipped)
    sibling = commit("on another branch")
    stack.release(running, {"app.path": "."})
    assert "ops deploy --settings-only" in refusal(stack, deploy, skipped)
    assert deploy(stack, sibling, yes=True) == 0
    stack.edit({"release": "bbbbbbb"})
    stack.engine.up(Request(), message="from a commit that this checkout has not fetched")
    assert "--allow-danger" in refusal(stack, deploy, commit("before a fetch of bbbbbbb"))


def test_without_a_checkout_an_earlier_deploy_counts_as_older(stack: FakeStack) -> None:
    stack.release("bbbbbbb", {})
    assert "ops deploy aaaaaaa --allow-danger" in refusal(stack, deploy, "aaaaaaa")


def test_a_deploy_compares_drift_once_for_its_plan_and_once_under_the_lock(
    stack: FakeStack, monkeypatch: pytest.MonkeyPatch
) -> None:
    def program(request: Request, **_: object) -> list[object]:
        assert inspect_cluster(
            State(), detection.unmodified, request.inspection, ignores_lock=False
        ).is_complete
        return []

    compare = mock.Mock(return_value=())
    monkeypatch.setattr(detection, "compare", compare)
    monkeypatch.setattr("honeydue.release.run.inspection.cluster_of", lambda _: stack.api)
    monkeypatch.setattr(stack.engine, "preview", program)
    monkeypatch.setattr(stack.engine, "up", program)
    stack.release("bbbbbbb", {})
    assert compare.call_count == 2
