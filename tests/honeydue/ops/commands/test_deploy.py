"""Test `ops deploy` and `ops rollback`. tests/e2e tests these commands on a cluster."""

from __future__ import annotations

import errno
import os
import re
import signal
import sys
from pathlib import Path
from typing import Any, Final
from unittest import mock

import httpx2
import pytest
from pulumi import automation
from werkzeug.wrappers import Response

from honeydue.config.operation import NO_VERIFY, Deploy, Rollback
from honeydue.errors import OpsError
from honeydue.ops import cli
from honeydue.release.preflight.live_cluster import read_production_before_run
from honeydue.release.report.announcement import preview_summary
from honeydue.release.report.summary import render
from tests.support.commits import commit, git
from tests.support.fake_production import CLOUDFLARE, HETZNER, HOST, RECORD, SECRETS, FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import secure
from tests.support.fake_workloads import DATABASE_PASSWORD, add_database, add_deployment
from tests.support.releases import PASSWORD, USERS, End, Production

NEW: Final = {"release": "bbbbbbb"}
PORT: Final = "environment.EMAIL_PORT"
PANEL: Final = {"services.api.hosts": ["panel"]}
DANGER: Final = "marked DANGER need your approval"
STALE: Final = "since the plan was shown"


@pytest.fixture
def program(prod: FakeProduction) -> FakeProgram:
    return FakeProgram(prod)


@pytest.fixture
def database(prod: FakeProduction, program: FakeProgram) -> None:
    """Give the first revision a database, backups and a migration."""
    prod.deploy()
    add_database(prod)
    program.up({"services.api.preDeploy": ["migrate"]})


def stop_manually(prod: FakeProduction) -> None:
    add_deployment(prod, "api")["spec"]["replicas"] = 0


@pytest.mark.usefixtures("database")
def test_a_deploy_leaves_the_same_history_as_pulumi_up(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.edit({PORT: "2525", "dns.ssl": "full", **NEW})
    expected = Production(program.history).run(program.plan_of_the_file()).history
    program.edit({"release": "aaaaaaa"})

    assert prod.ops("deploy bbbbbbb --yes --allow-danger") == 0

    assert "Production runs revision 2 (bbbbbbb)" in prod.output
    assert program.history == expected
    assert program.is_in_sync()
    assert prod.setting("honeydue:images") == expected.releases[2].digests
    assert prod.ops("releases") == 0
    assert re.search(r"deploy +deployed +bbbbbbb +backup2\n.*PORT, commit", prod.output)


@pytest.mark.usefixtures("database")
def test_a_bad_commit_before_a_restored_database_and_a_rotated_password(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up(NEW)
    program.up(
        {
            "environment.POSTGRES_DB": "restored",
            "secrets.POSTGRES_PASSWORD": secure("a-rotated-one"),
        }
    )
    prod.refuses("rollback --yes", DANGER)
    suggestions = re.findall("ops rollback .*", prod.output)
    assert suggestions == ["ops rollback 1 --code-only", "ops rollback 2 --allow-danger"]
    assert re.search("(?s)PASSWORD will return.*database will change", prod.output)
    prod.refuses("rollback 2 --code-only --yes", "already running")

    assert prod.ops("rollback --code-only --yes") == 0

    assert (program.running(), program.running("environment.POSTGRES_DB")) == (
        "aaaaaaa",
        "restored",
    )
    assert program.running("secrets.POSTGRES_PASSWORD") == "a-rotated-one"
    assert program.is_in_sync()
    assert program.history.revisions[-1].code_only


def test_only_allow_danger_rolls_back_a_commit_with_basic_auth_and_another_host(
    prod: FakeProduction, program: FakeProgram
) -> None:
    guard = {"services.api.middlewares": PASSWORD, "secrets.USERS": secure(USERS)}
    program.up({**NEW, **PANEL, **guard})
    prod.refuses("rollback --yes --no-verify --break-lock", DANGER)
    assert re.findall("DANGER: (.*)", prod.output) == [
        "api.myhoneydue.com/ will lose its password",
        "host panel.myhoneydue.com will be removed",
    ]
    assert prod.ops("rollback --yes --allow-danger") == 0
    assert program.is_in_sync()


def test_a_rollback_removes_new_variables_and_secrets(
    prod: FakeProduction, program: FakeProgram
) -> None:
    new = {"environment.BUCKET": "uploads", "secrets.BUCKET_KEY": secure("the-bucket-key")}
    program.up({**NEW, **new})
    assert prod.ops("rollback --yes") == 0
    assert [program.running(path) for path in new] == [None, None]
    assert program.is_in_sync()


@pytest.mark.usefixtures("database")
def test_a_rollback_restores_a_host_together_with_its_password(
    prod: FakeProduction, program: FakeProgram
) -> None:
    new = {
        "environment.DB_HOST": "db.other.net",
        "secrets.POSTGRES_PASSWORD": secure("the-other-one"),
    }
    program.up({**NEW, **new})
    assert prod.ops("rollback --yes --allow-danger") == 0
    assert [program.running(path) for path in new] == ["db.vendor.net", DATABASE_PASSWORD]
    assert not prod.plaintext(DATABASE_PASSWORD)


@pytest.mark.usefixtures("database")
def test_an_older_settings_file_as_in_a_second_clone(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up(NEW)
    program.edit({"database.backups": False, PORT: "2525"})
    assert prod.ops("rollback --yes") == 0
    assert program.running("database.backups")
    (copy,) = re.findall("The old file is saved as (.*)", prod.output)
    assert "2525" in Path(copy).read_text()
    prod.refuses("deploy bbbbbbb --yes", DANGER)
    assert re.search("DANGER: .*backups", prod.output)


@pytest.mark.parametrize("text", ["half an edit: {", "config: {honeydue:secrets: [a]}", None])
def test_a_broken_settings_file_does_not_block_a_rollback(
    prod: FakeProduction, program: FakeProgram, text: str | None
) -> None:
    program.up(NEW)
    if text:
        prod.file.write_text(text)
    else:  # No permission makes a file unreadable for root.
        prod.file.unlink()
        prod.file.mkdir()
    assert prod.run("rollback --yes") == 0
    assert program.running() == "aaaaaaa"
    assert "was not written" in prod.output


def test_a_rollback_that_changes_hosts_is_refused_without_cloudflare(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up({**NEW, **PANEL})
    del prod.network.apps[CLOUDFLARE]
    prod.refuses("rollback --yes --allow-danger", "Cloudflare did not respond")
    assert "--code-only" in prod.output
    assert prod.ops("rollback --yes --code-only") == 0


def test_a_vendors_outage_blocks_only_a_deploy_that_changes_its_resources(
    prod: FakeProduction,
) -> None:
    del prod.network.apps[HETZNER], prod.network.apps[CLOUDFLARE]
    prod.pulumi.steps = [("update", "hcloud:index/firewall:Firewall", "firewall")]
    prod.refuses("deploy bbbbbbb --yes", "Hetzner did not respond")
    prod.pulumi.steps = [("update", RECORD, "honeydue-1-a")]
    prod.refuses("deploy bbbbbbb --yes", "Cloudflare did not respond")
    prod.pulumi.steps = [("same", RECORD, "honeydue-1-a")]
    assert prod.ops("deploy bbbbbbb --yes") == 0


@pytest.mark.parametrize("option", ["--no-backup", "--no-scan", "--no-verify"])
def test_a_failed_deploy_rolls_back_and_leaves_the_file_unchanged(
    prod: FakeProduction, program: FakeProgram, option: str
) -> None:
    program.edit({PORT: "2525"})
    text = prod.file.read_text()

    assert prod.ops(f"deploy badbad0 --yes {option}") == 3

    assert (program.running(), program.running(PORT)) == ("aaaaaaa", None)
    assert not program.history.unfinished
    assert [run.automatic for run in program.history.revisions] == [False, False, True]
    assert prod.file.read_text() == text
    skips_verifying = [update.operation.skips(NO_VERIFY) for update in prod.pulumi.updates]
    assert skips_verifying == [option == "--no-verify"] * 2
    assert prod.ops("releases") == 0
    assert re.search(r"auto-rollback +deployed +aaaaaaa", prod.output)


@pytest.mark.usefixtures("program")
def test_only_the_operators_rollback_marks_a_failed_commit(prod: FakeProduction) -> None:
    assert prod.ops("deploy badbad0 --yes") == 3
    assert prod.ops("deploy badbad0 --yes --no-rollback") == 4, "a retry needs no consent"
    assert prod.ops("rollback --yes") == 0
    prod.refuses("deploy badbad0 --yes", "DANGER: commit badbad0 was rolled back")


def test_a_rejected_deploy_says_how_to_skip_the_check_before_it_rolls_back(
    prod: FakeProduction, program: FakeProgram, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(OpsError, "skipped_by", NO_VERIFY)
    program.ends["bbbbbbb"] = "fails"
    assert prod.ops("deploy bbbbbbb --yes") == 3
    assert re.search(f"(?s){NO_VERIFY}=1 ops deploy bbbbbbb\n.*rolled back", prod.output)


def test_an_update_that_finds_the_stack_locked_rolls_nothing_back(
    prod: FakeProduction, program: FakeProgram, monkeypatch: pytest.MonkeyPatch
) -> None:
    up = automation.Stack.up

    def lose_the_race(_: object, **options: Any) -> None:
        with pytest.raises(OpsError):
            program.up({"release": "badbad0"})
        prod.pulumi.lock = "anna@laptop (pid 1)"
        up(**options)

    monkeypatch.setattr(automation.Stack, "up", lose_the_race)
    assert prod.ops("deploy bbbbbbb --yes") == 1
    assert "has locked the stack" in prod.output
    assert "rolled back" not in prod.output
    assert prod.pulumi.lock


def test_ctrl_c_rolls_nothing_back_and_says_how_to(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.ends["bbbbbbb"] = "is killed"
    program.meanwhile = lambda: signal.raise_signal(signal.SIGINT)
    text = prod.file.read_text()

    assert prod.ops("deploy bbbbbbb --yes") == 130

    assert re.search("The deploy is unfinished.*: ops rollback 1\n", prod.output)
    assert (len(prod.pulumi.updates), prod.file.read_text()) == (1, text)
    assert "configmaps/operation" not in prod.cluster.others
    program.meanwhile = lambda: None
    assert prod.ops("rollback 1 --yes") == 0


def test_a_closed_terminal_does_not_cancel_the_rollback(
    prod: FakeProduction, program: FakeProgram
) -> None:
    def write(_: str) -> None:
        signal.raise_signal(signal.SIGHUP)
        raise OSError(errno.EIO, "Input/output error")

    def close_the_terminal() -> None:
        sys.stderr = mock.Mock(write=write)  # `prod.ops` restores it.

    program.meanwhile = close_the_terminal
    assert prod.ops("deploy badbad0 --yes") == 3
    assert not program.history.unfinished


@pytest.mark.usefixtures("database")
def test_without_a_rollback_or_after_a_failed_one_the_release_is_unfinished(
    prod: FakeProduction, program: FakeProgram
) -> None:
    assert prod.ops("deploy badbad0 --yes --no-rollback") == 4
    assert prod.pulumi.updates[-1].operation == Deploy(skipped=[], keeps_failed_pods=True)
    assert "the rollout fails" in prod.output
    assert [revision.status for revision in program.history.revisions] == ["deployed", "failed"]
    program.ends["aaaaaaa"] = "fails"
    assert prod.ops("deploy badbad0 --yes") == 4
    assert re.search("(?s)its rollback did not finish.*ops database", prod.output)
    assert prod.ops("deploy badbad0 --yes") == 4
    assert isinstance(prod.pulumi.updates[-1].operation, Deploy), "that rollback is not repeated"


def test_a_failed_automatic_rollback_does_not_advise_rerunning_the_deploy(
    prod: FakeProduction, program: FakeProgram
) -> None:
    def scale_manually() -> None:
        if isinstance(prod.pulumi.updates[-1].operation, Rollback):
            raise OpsError("api was changed manually", "rerun the command; it will list the change")

    program.meanwhile = scale_manually
    assert prod.ops("deploy badbad0 --yes") == 4
    assert "rerun the command" not in prod.output
    (command,) = re.findall("to roll back: ops (.*)", prod.output)
    program.meanwhile = lambda: None
    assert prod.ops(f"{command} --yes") == 0
    assert program.running() == "aaaaaaa"


@pytest.mark.usefixtures("program")
def test_each_warning_of_the_program_is_shown_once(prod: FakeProduction) -> None:
    prod.pulumi.warnings = [["before", "always"], ["always", "during"]]
    assert prod.ops("deploy bbbbbbb --yes") == 0
    assert re.findall(r"(?m)(before|always|during)$", prod.output) == ["before", "always", "during"]


def go_offline_in_the_deploy(prod: FakeProduction, program: FakeProgram, seconds: float) -> None:
    def go_offline() -> None:
        program.meanwhile = lambda: None
        prod.cluster.go_offline(seconds)

    program.meanwhile = go_offline
    prod.pulumi.is_offline = lambda: bool(prod.cluster.health)


@pytest.mark.parametrize("seconds", [40, 100])
def test_the_automatic_rollback_waits_for_the_backend_and_its_own_lock(
    prod: FakeProduction, program: FakeProgram, seconds: int
) -> None:
    go_offline_in_the_deploy(prod, program, seconds)
    assert prod.ops("deploy badbad0 --yes") == 3
    assert "unverified" not in prod.output


def test_the_automatic_rollback_waits_for_the_cluster(
    prod: FakeProduction, program: FakeProgram
) -> None:
    go_offline_in_the_deploy(prod, program, 100)
    prod.pulumi.is_offline = lambda: False
    assert prod.ops("deploy badbad0 --yes") == 3
    assert "the cluster is unreachable. Waiting" in prod.output


@pytest.mark.parametrize("has_a_backend", [False, True])
def test_a_deploy_that_stays_offline_says_that_its_canary_may_be_serving(
    prod: FakeProduction, program: FakeProgram, has_a_backend: bool
) -> None:
    go_offline_in_the_deploy(prod, program, 600)
    if has_a_backend:
        prod.pulumi.is_offline = lambda: False
    assert prod.ops("deploy badbad0 --yes") == 4
    assert "nothing was rolled back" in prod.output
    assert re.search("(?s)canary may still be serving.*: ops rollback 1\n", prod.output)
    assert 120 <= prod.cluster.clock < 135


@pytest.mark.parametrize("command", ["deploy bbbbbbb --yes", "rollback 1 --dry-run", "releases"])
@pytest.mark.usefixtures("program")
def test_only_a_command_that_changes_something_keeps_a_mac_awake(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    prod.install_tool("caffeinate", "")
    spawn = mock.Mock(side_effect=PermissionError)
    monkeypatch.setattr("honeydue.local.processes.os", mock.Mock(wraps=os, posix_spawn=spawn))
    assert prod.ops(command) == 0
    options = [call.args[1][1:] for call in spawn.mock_calls]
    assert options == ([["-i", "-w", str(os.getpid())]] if "--yes" in command else [])


def test_a_url_that_failed_before_causes_no_rollback_and_no_success(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.ends["bbbbbbb"] = "was broken"
    assert prod.ops("deploy bbbbbbb --yes") == 5
    assert program.running() == "bbbbbbb"


def test_an_edit_during_a_deploy_is_kept_and_not_deployed(
    prod: FakeProduction, program: FakeProgram
) -> None:
    assert (
        prod.ops("deploy bbbbbbb", typed=["y"], meanwhile=lambda: program.edit({PORT: "25"})) == 0
    )
    assert (program.running(PORT), prod.setting(f"honeydue:{PORT}")) == (None, "25")


def test_a_release_deployed_during_the_prompt_is_not_overwritten(
    prod: FakeProduction, program: FakeProgram
) -> None:
    assert prod.ops("deploy ccccccc", typed=["y"], meanwhile=lambda: program.up(NEW)) == 1
    assert STALE in prod.output
    assert program.running() == "bbbbbbb"


def test_a_deploy_without_a_revision_to_roll_back_to_is_refused(prod: FakeProduction) -> None:
    prod.deploy()
    prod.refuses("deploy bbbbbbb --yes", "nothing to roll back to")


@pytest.mark.usefixtures("program")
def test_the_advice_after_a_failed_first_deploy_is_not_refused(prod: FakeProduction) -> None:
    prod.deploy()
    assert prod.ops("deploy badbad0 --yes --no-rollback") == 4
    (options,) = re.findall("then: ops deploy(.*)", prod.output)
    assert prod.ops(f"deploy bbbbbbb --yes {options}") == 0


@pytest.mark.parametrize("end", ["fails", "fails halfway"])
def test_a_host_that_the_failed_deploy_added_is_removed_without_consent(
    prod: FakeProduction, program: FakeProgram, end: End
) -> None:
    program.ends["badbad0"] = end
    program.edit({"services.api.hosts": ["api", "panel"]})
    assert prod.ops("deploy badbad0 --yes") == 3
    assert program.running("services.api.hosts") == ["api"]


def test_rollback_restores_a_password_and_hosts_that_a_failed_deploy_removed(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up({**NEW, "services.api.middlewares": PASSWORD, "secrets.USERS": secure(USERS)})
    before = program.history.config
    program.edit({"services.api.middlewares": None, **PANEL})
    assert prod.ops("deploy badbad0 --yes --allow-danger") == 3
    assert program.history.config == before
    prod.network.apps[HOST] = Response(status=401, headers={"WWW-Authenticate": "Basic"})
    assert prod.ops("rollback 2 --yes") == 0
    assert program.is_in_sync()


def test_a_dry_run_shows_the_preview_and_changes_nothing(prod: FakeProduction) -> None:
    FakeProgram(prod)
    assert prod.changes_nothing("deploy bbbbbbb --dry-run") == 0
    assert re.search(r"update +.*Deployment", prod.output)


def test_settings_only_keeps_the_commit_of_an_unfinished_rollback(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up(NEW)
    program.ends["aaaaaaa"] = "times out"
    assert prod.ops("rollback --yes") == 4
    program.ends.clear()
    program.edit({**NEW, PORT: "2525"})
    assert prod.ops("deploy --settings-only --yes") == 0
    assert (program.running(), program.running(PORT)) == ("aaaaaaa", "2525")


def test_an_unfinished_code_rollback_does_not_resume_as_a_full_rollback(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up({**NEW, PORT: "2525"})
    program.ends["aaaaaaa"] = "times out"
    assert prod.ops("rollback --code-only --yes") == 4
    program.ends.clear()
    assert prod.ops("rollback --yes") == 0
    assert (program.running(), program.running(PORT)) == ("aaaaaaa", "2525")


def test_a_new_secret_that_no_pod_has_used_is_rolled_back_automatically(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.edit({"secrets.SECRET_KEY": secure("a-mistyped-one")})
    assert prod.ops("deploy badbad0 --yes") == 3
    assert prod.ops("deploy badbad0 --yes") == 3, "a retry needs no consent"


def test_a_new_secret_is_not_live_in_a_service_that_does_not_get_it(
    prod: FakeProduction, program: FakeProgram
) -> None:
    worker = {"build": {"target": "api"}, "secrets": "all"}
    program.up({"services.api.secrets": None, "services.worker": worker})
    program.edit({"secrets.SECRET_KEY": secure("a-mistyped-one")})
    program.ends["badbad0"] = "fails halfway"
    assert prod.ops("deploy badbad0 --yes") == 3


def test_code_only_does_not_keep_a_secret_that_never_went_live(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up(NEW)
    with pytest.raises(OpsError):
        program.up({"release": "badbad0", "secrets.SECRET_KEY": secure("a-mistyped-one")})
    prod.refuses("rollback 1 --code-only --yes", "will lose its new value of secrets.SECRET_KEY")
    assert prod.ops("rollback 1 --code-only --yes --allow-danger") == 0
    assert program.running("secrets.SECRET_KEY") == SECRETS["honeydue:secrets.SECRET_KEY"]


def test_a_new_secret_that_is_in_use_is_not_rolled_back_automatically(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.edit({"secrets.SECRET_KEY": secure("a-rotated-one")})
    program.ends["badbad0"] = "fails halfway"
    assert prod.ops("deploy badbad0 --yes") == 4
    assert "DANGER: secrets.SECRET_KEY will return to an earlier value" in prod.output
    assert len(prod.pulumi.updates) == 1
    assert "will now be rolled back" not in prod.output
    choices = re.findall("ops (.*)", prod.output.partition("choose one of these")[2])
    assert choices == ["rollback 1 --code-only", "deploy", "rollback 1 --allow-danger"]
    assert prod.ops("rollback 1 --code-only --yes") == 0
    assert program.running("secrets.SECRET_KEY") == "a-rotated-one"


def test_code_only_is_not_offered_as_a_way_to_keep_a_manual_change(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up(NEW)
    stop_manually(prod)
    prod.refuses("rollback --yes", "api.replicas 0 && ops deploy --settings-only\n")
    assert "--code-only" not in prod.output


def test_the_automatic_rollback_does_not_revert_a_manual_change(
    prod: FakeProduction, program: FakeProgram
) -> None:
    spec = add_deployment(prod, "api")["spec"]
    program.meanwhile = lambda: spec.update(replicas=0)
    assert prod.ops("deploy badbad0 --yes --allow-danger") == 4
    assert "DANGER: a manual change to api will be reverted" in prod.output
    assert re.search("(?s)choose one of these.*ops rollback 1 --allow-danger", prod.output)
    assert len(prod.pulumi.updates) == 1


def test_the_failed_fix_of_a_stopped_service_does_not_start_its_old_release(
    prod: FakeProduction, program: FakeProgram
) -> None:
    stop_manually(prod)
    program.ends["badbad0"] = "fails halfway"
    prod.refuses("deploy badbad0 --yes", "ops deploy badbad0 --allow-danger")
    program.meanwhile = lambda: prod.cluster.others["deployments/api"]["spec"].update(replicas=2)
    assert prod.ops("deploy badbad0 --yes --allow-danger") == 4
    assert re.search("(?s)nothing was rolled back.*ops rollback . --allow-danger", prod.output)
    assert len(prod.pulumi.updates) == 1


def test_a_manual_change_during_the_prompt_is_not_reverted(prod: FakeProduction) -> None:
    spec = add_deployment(prod, "api")["spec"]
    assert prod.ops("deploy bbbbbbb", typed=["y"], meanwhile=lambda: spec.update(replicas=0)) == 1
    assert STALE in prod.output
    assert not prod.pulumi.updates


def test_a_deploy_without_a_terminal_needs_yes(prod: FakeProduction) -> None:
    prod.refuses("deploy bbbbbbb", "without a terminal")


def test_service_selects_a_repository_and_settings_only_keeps_the_commits_of_all(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.edit({"services.web": {"build": {"path": "../web"}}})
    assert prod.ops("deploy 1111111 --service web --yes") == 0
    failed = {"release": "badbad0", "services.web.build.commit": "2222222"}
    program.edit({**failed, PORT: "2525"})

    assert prod.ops("deploy --settings-only --yes") == 0

    assert [program.running(path) for path in failed] == ["aaaaaaa", "1111111"]
    assert program.running(PORT) == "2525"
    assert program.is_in_sync()
    assert cli.main(["deploy", "bbbbbbb", "--settings-only", "--yes"]) == 2


def test_a_preview_suggests_the_checked_out_commit_unless_it_was_rejected(
    prod: FakeProduction, program: FakeProgram
) -> None:
    def preview() -> str:
        return render(preview_summary(program.plan_of_the_file(), prod.folder))

    program.up({"release": commit(prod, "running"), "app.path": "."})
    head = commit(prod, "crashes")
    assert f"ops deploy {head}" in preview()
    program.ends[head] = "fails"
    assert prod.ops("deploy --yes") == 3
    assert head not in preview()


def test_an_ancestor_of_the_running_commit_is_dangerous(
    prod: FakeProduction, program: FakeProgram
) -> None:
    skipped, running = commit(prod, "never deployed"), commit(prod, "running")
    git(prod, "reset", "--hard", skipped)
    sibling = commit(prod, "on another branch")
    program.up({"release": running, "app.path": "."})
    prod.refuses(f"deploy {skipped} --yes", "ops deploy --settings-only")
    assert prod.ops("deploy --yes") == 0
    assert program.running() == sibling
    program.up(NEW)
    prod.refuses(f"deploy {commit(prod, 'before a fetch of bbbbbbb')} --yes", DANGER)


def test_without_a_checkout_an_earlier_deploy_counts_as_older(prod: FakeProduction) -> None:
    prod.deploy("aaaaaaa", "bbbbbbb")
    prod.refuses("deploy aaaaaaa --yes --no-verify --no-backup --no-rollback --break-lock", DANGER)
    assert prod.changes_nothing("deploy aaaaaaa --dry-run") == 0
    assert "DANGER" in prod.output


def test_a_deploy_compares_drift_once_for_its_plan_and_once_under_the_lock(
    prod: FakeProduction,
) -> None:
    was_locked = []

    def respond(request: httpx2.Request) -> httpx2.Response:
        if request.url.path.endswith("/networkpolicies"):
            was_locked.append("configmaps/operation" in prod.cluster.others)
        return prod.cluster.respond(request)

    prod.network.kubernetes = respond

    assert prod.ops("deploy bbbbbbb --yes") == 0

    assert was_locked == [False, True]
    seen, previous = prod.pulumi.updates[0].seen, prod.stack.backend.state()
    assert seen
    assert read_production_before_run(previous, seen).generations is seen.generations


@pytest.mark.parametrize("accident", [OSError(errno.ENOSPC, "No space left"), KeyboardInterrupt()])
def test_the_advice_after_a_live_rollback_does_not_go_back_further(
    prod: FakeProduction, accident: BaseException
) -> None:
    prod.deploy("ccccccc", "bbbbbbb", "aaaaaaa")
    program = FakeProgram(prod)
    with mock.patch("honeydue.ops.release.write_back.save_file", side_effect=accident):
        prod.ops("rollback --yes")
    assert "rerun" not in prod.output
    command = re.findall("fix: .*ops (.*)", prod.output)[0]
    assert prod.ops(f"{command} --yes") == 0
    assert program.running() == prod.setting("honeydue:release") == "bbbbbbb"


def test_a_rollback_that_cannot_write_a_secret_leaves_the_whole_file_unchanged(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.up({**NEW, PORT: "2525", "secrets.SECRET_KEY": secure("a-rotated-one")})
    text = prod.file.read_text()
    full = OSError(errno.ENOSPC, "No space left")
    with mock.patch("tests.support.fake_pulumi._set_secret", side_effect=full):
        prod.ops("rollback --yes --allow-danger")
    assert "was not written" in prod.output
    assert (program.running(), prod.file.read_text()) == ("aaaaaaa", text)
