"""What a release does to production, with the real Pulumi CLI. tests/production/test_deploy.py has
a whole one, whose rollout fails."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from honeydue.clients import urls
from honeydue.errors import OpsError
from ops.deploy import _may_migrate, deploy
from ops.lock import acquire_lock
from ops.pulumi.changes import difference
from ops.pulumi.failures import LockedError, UpdateError
from ops.pulumi.stack import Stack
from ops.pulumi.state import JOB
from ops.release import plan
from ops.release.rollout import Rollout
from ops.rollback import rollback
from ops.status import health
from ops.terminal import Clock
from tests.ops.production import Production
from tests.ops.test_status import node
from tests.program.fake_cluster import pod

pytestmark = pytest.mark.gate

_UP = Stack.up


def during(monkeypatch: pytest.MonkeyPatch, command: str, happens: Callable[[], object]) -> None:
    """Something happens at the end of each `pulumi up` whose message begins so."""

    def up(stack: Stack, *, message: str, **options: Any) -> None:
        _UP(stack, message=message, **options)
        if message.startswith(command):
            happens()

    monkeypatch.setattr(Stack, "up", up)


def test_a_release_without_progress_is_rolled_back_and_the_settings_too(
    production: Production, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def fail() -> None:
        """What Kubernetes' plugin says after ten minutes."""
        urn = "urn:pulumi:test::honeydue::kubernetes:apps/v1:Deployment::api"
        raise UpdateError([(urn, "progress deadline exceeded")])

    during(monkeypatch, "deploy", fail)
    outcome = deploy(production.stack, "bbbbbbb", yes=True)
    assert outcome == 3
    assert production.running == production.release == "aaaaaaa"
    assert re.search("(?s)deadline exceeded.*runs aaaaaaa again.$", capsys.readouterr().out)


def test_a_change_that_is_in_no_commit_is_named_before_anything_else(
    production: Production, capsys: pytest.CaptureFixture[str]
) -> None:
    app = str(production.folder / "app")
    git = ["git", "-C", app, "-c", "user.name=test", "-c", "user.email=test@honeydue.test"]
    subprocess.run(["git", "init", "--quiet", app], check=True)
    commit = ["commit", "--quiet", "--no-gpg-sign", "--allow-empty", "--message=a commit"]
    subprocess.run([*git, *commit], check=True)
    production.stack.set("honeydue:app.path", "app")
    Path(app, "new.go").touch()
    deploy(production.stack, yes=True)
    assert re.search(r"in no commit: new.go.*Production runs", capsys.readouterr().out, re.DOTALL)


def test_without_rollback_the_bad_release_stays(production: Production) -> None:
    production.unhealthy = {"bbbbbbb"}
    assert deploy(production.stack, "bbbbbbb", yes=True, no_rollback=True) == 4
    assert production.running == production.release == "bbbbbbb"


@pytest.mark.parametrize(
    "how", ["--no-rollback", "and pulumi up", "and a second one", "pulumi up", "pulumi up twice"]
)
def test_no_rollback_goes_to_a_release_whose_users_got_errors(
    production: Production, how: str
) -> None:
    production.unhealthy = {"bbbbbbb", "ddddddd"}
    if how.startswith("pulumi up"):
        production.stack.set("honeydue:release", "bbbbbbb")
    else:
        assert deploy(production.stack, "bbbbbbb", yes=True, no_rollback=True) == 4
    for _ in range(("pulumi up" in how) + ("twice" in how)):
        production.stack.up(message="")
    if how == "and a second one":
        assert deploy(production.stack, "ddddddd", yes=True) == 5
    assert deploy(production.stack, "ccccccc", yes=True) == 0
    assert rollback(production.stack, yes=True) == 0
    assert production.running == "aaaaaaa"


def test_a_release_stays_a_good_one_when_nobody_reached_cloudflare(
    production: Production, monkeypatch: pytest.MonkeyPatch
) -> None:
    during(monkeypatch, "deploy", lambda: monkeypatch.setenv("HONEYDUE_EDGE", "127.0.0.1:1"))
    assert deploy(production.stack, "bbbbbbb", yes=True) == 4
    monkeypatch.delenv("HONEYDUE_EDGE")
    production.stack.set("honeydue:release", "ccccccc")
    production.stack.up(message="")
    assert rollback(production.stack, yes=True) == 0
    assert production.running == "bbbbbbb"


def test_a_release_whose_errors_have_ended_is_a_good_one_again(production: Production) -> None:
    production.unhealthy = {"bbbbbbb"}
    assert deploy(production.stack, "bbbbbbb", yes=True, no_rollback=True) == 4
    production.unhealthy = {"ccccccc"}
    assert deploy(production.stack, "ccccccc", yes=True) == 3
    assert production.running == "bbbbbbb"


def test_url_that_failed_before_causes_no_rollback_and_no_success(
    production: Production, capsys: pytest.CaptureFixture[str]
) -> None:
    production.unhealthy = {"aaaaaaa", "bbbbbbb"}
    outcome = deploy(production.stack, "bbbbbbb", yes=True)
    assert outcome == 5
    assert production.running == production.release == "bbbbbbb"
    assert "users get an error, as before" in capsys.readouterr().out


def test_url_that_failed_only_once_before_still_causes_a_rollback(
    production: Production, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(urls, "TIMEOUT_SECONDS", 3)
    monkeypatch.setattr(urls, "_PAUSE", 0)
    production.hiccups, production.unhealthy = 1, {"bbbbbbb"}
    assert deploy(production.stack, "bbbbbbb", yes=True) == 3
    assert production.running == "aaaaaaa"


def test_a_deploy_brings_the_settings_too_and_remembers_the_images(production: Production) -> None:
    production.edit(port="2525")
    assert deploy(production.stack, "aaaaaaa", yes=True) == 0
    assert production.port == "2525"
    assert production.stack.config()["honeydue:images"] == {"api/aaaaaaa/": "sha256:aaaaaaa"}


def test_failed_settings_are_removed_from_the_file_and_named(
    production: Production, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The next plain `pulumi up` would bring them again."""
    production.stack.set("honeydue:secrets.POSTGRES_PASSWORD", "first-password", secret=True)
    deploy(production.stack, "bbbbbbb", yes=True)
    before = production.stack.config(secrets=True)
    production.stack.set("honeydue:secrets.POSTGRES_PASSWORD", "wrong-password", secret=True)
    production.edit(port="2525")
    answers = iter((production.unhealthy.add, production.unhealthy.discard))
    during(monkeypatch, "", lambda: next(answers)("bbbbbbb"))  # bad, and good after the rollback
    assert deploy(production.stack, "bbbbbbb", yes=True) == 3
    assert production.stack.config(secrets=True) == before
    assert production.port == "587"
    output = capsys.readouterr().out
    assert "environment.EMAIL_PORT" in output
    assert "secrets.POSTGRES_PASSWORD" in output
    assert "-password" not in output
    (kept,) = re.findall(r"Your version of the file: (.*)", output)
    assert "2525" in Path(kept).read_text()


@pytest.mark.parametrize("good", [True, False])
def test_an_edit_during_a_rollout_stays_and_is_not_deployed(
    production: Production, monkeypatch: pytest.MonkeyPatch, good: bool
) -> None:
    during(monkeypatch, "deploy", lambda: production.edit(port="2525"))
    production.unhealthy = set() if good else {"bbbbbbb"}
    assert deploy(production.stack, "bbbbbbb", yes=True) == (0 if good else 3)
    assert production.running == production.release == ("bbbbbbb" if good else "aaaaaaa")
    assert production.port == "587"
    assert 'EMAIL_PORT: "2525"' in production.settings


def test_a_release_names_the_lost_node_that_a_new_worker_would_wait_for(
    production: Production,
) -> None:
    worker = {"metadata": {"name": "worker"}, "spec": {"strategy": {"type": "Recreate"}}}
    production.objects(node("honeydue-2", "Unknown"), {"kind": "Deployment", **worker})
    production.cluster.pods = [pod("w", "honeydue-2", **{"app.kubernetes.io/name": "worker"})]
    with pytest.raises(OpsError, match="honeydue-2 is not Ready"):
        deploy(production.stack, "bbbbbbb", yes=True)
    assert production.running == "aaaaaaa"


def _locked(stack: Stack, **_: Any) -> None:
    raise LockedError(stack.name, [])


def test_deploy_that_meets_a_locked_stack_leaves_the_settings_unchanged(
    production: Production, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Stack, "up", _locked)
    assert deploy(production.stack, "bbbbbbb", yes=True) == 1
    assert production.running == production.release == "aaaaaaa"


def test_a_rollback_that_finds_the_stack_locked_says_that_it_failed(
    production: Production, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    production.unhealthy = {"bbbbbbb"}
    during(monkeypatch, "deploy", lambda: monkeypatch.setattr(Stack, "up", _locked))
    outcome = deploy(production.stack, "bbbbbbb", yes=True)
    assert (outcome, production.running) == (4, "bbbbbbb")
    assert "Production may still run bbbbbbb" in capsys.readouterr().out


def test_unwritable_settings_are_reported_and_written_by_the_next_deploy(
    production: Production, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    file = production.stack.file
    text = file.read_text()
    during(monkeypatch, "deploy", lambda: file.write_text("half an edit: {"))
    assert deploy(production.stack, "bbbbbbb", yes=True) == 4
    assert "Pulumi.test.yaml was not written" in capsys.readouterr().out
    file.write_text(text)
    assert deploy(production.stack, "bbbbbbb", yes=True) == 0
    assert production.running == production.release == "bbbbbbb"


@pytest.mark.parametrize("dry_run", [True, False])
def test_declined_deploy_changes_nothing(
    production: Production, dry_run: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(plan, "confirmed", lambda *_, **__: False)
    before = production.stack.config()
    assert deploy(production.stack, "bbbbbbb", dry_run=dry_run) == (0 if dry_run else 1)
    assert production.stack.config() == before
    assert production.running == "aaaaaaa"


def test_rollback_skips_releases_that_were_rolled_back(production: Production) -> None:
    for commit in ("bbbbbbb", "ccccccc"):
        deploy(production.stack, commit, yes=True)
    # It fails before any service changes, so it needs no rollback.
    outcome = deploy(production.stack, "nobuild", yes=True)
    assert outcome == 1
    assert production.running == production.release == "ccccccc"
    assert rollback(production.stack, yes=True) == 0
    assert production.running == production.release == "bbbbbbb"
    assert rollback(production.stack, yes=True) == 0  # not to ccccccc, which was left
    assert production.running == "aaaaaaa"


def test_an_edit_that_was_never_deployed_does_not_keep_the_bad_release(
    production: Production,
) -> None:
    deploy(production.stack, "bbbbbbb", yes=True)
    production.edit(port="2525")
    assert rollback(production.stack, yes=True) == 0
    assert (production.running, production.port) == ("aaaaaaa", "587")


def test_after_an_interrupted_release_a_rollback_goes_to_the_one_before(
    production: Production, monkeypatch: pytest.MonkeyPatch
) -> None:
    def stop() -> None:
        raise KeyboardInterrupt

    during(monkeypatch, "deploy", stop)
    with pytest.raises(KeyboardInterrupt):
        deploy(production.stack, "bbbbbbb", yes=True)
    assert (production.running, production.release) == ("bbbbbbb", "aaaaaaa")
    with acquire_lock(production.stack, "nodes restart"):
        pass  # It is refused, or the operator says no.
    assert "`deploy bbbbbbb`: unfinished" in health.screen(health.read(production.stack))
    during(monkeypatch, "roll back", stop)
    with pytest.raises(KeyboardInterrupt):
        rollback(production.stack, yes=True)
    monkeypatch.setattr(Stack, "up", _UP)
    assert rollback(production.stack, yes=True) == 0
    assert production.running == production.release == "aaaaaaa"
    assert "unfinished" not in health.screen(health.read(production.stack))


def test_a_rollback_brings_the_environment_of_its_release_but_not_its_database(
    production: Production,
) -> None:
    production.stack.set("honeydue:environment.POSTGRES_DB", "honeydue")
    deploy(production.stack, "bbbbbbb", yes=True)
    production.stack.set("honeydue:environment.POSTGRES_DB", "restored")
    production.edit(port="2525")
    deploy(production.stack, "ccccccc", yes=True)
    assert rollback(production.stack, yes=True) == 0
    assert production.running == "bbbbbbb"
    environment = production.stack.config()["honeydue:environment"]
    assert environment == {"EMAIL_PORT": "587", "POSTGRES_DB": "restored"}
    images = production.stack.config()["honeydue:images"]
    assert images == {"api/bbbbbbb/": "sha256:bbbbbbb"}, "no new build"


def test_a_rollback_also_takes_an_older_bad_release_out_of_the_file(production: Production) -> None:
    production.unhealthy = {"bbbbbbb", "ccccccc"}
    assert deploy(production.stack, "bbbbbbb", yes=True, no_rollback=True) == 4
    assert deploy(production.stack, "bbbbbbb", yes=True) == 5, "nothing to do is not well"
    production.unhealthy = {"ccccccc"}
    assert deploy(production.stack, "aaaaaaa", yes=True) == 0
    production.stack.set("honeydue:release", "bbbbbbb")
    assert deploy(production.stack, "ccccccc", yes=True) == 3
    assert production.running == production.release == "aaaaaaa"


def test_secrets_that_the_history_cannot_decrypt_stay_as_they_are() -> None:
    """After a change of the passphrase."""
    config = {"honeydue:secrets": "ERROR_UNABLE_TO_DECRYPT"}
    now = {"honeydue:secrets": {"POSTGRES_PASSWORD": "the-password"}}
    assert difference(now, config) == {}


def test_a_rollback_after_a_typo_takes_back_the_setting_and_not_the_code(
    production: Production, capsys: pytest.CaptureFixture[str]
) -> None:
    deploy(production.stack, "bbbbbbb", yes=True)
    production.edit(port="578")
    production.stack.up(message="")
    assert rollback(production.stack, yes=True) == 0
    assert (production.running, production.port) == ("bbbbbbb", "587")
    assert rollback(production.stack, yes=True) == 0
    assert (production.running, production.port) == ("aaaaaaa", "587")
    deploy(production.stack, "bbbbbbb", dry_run=True)
    assert "it was rolled back at" in capsys.readouterr().out


def test_replicas_that_never_get_ready_do_not_hold_the_lock_for_ever(
    production: Production,
) -> None:
    api = {
        "kind": "Deployment",
        "metadata": {"name": "api", "generation": 2},
        "spec": {"replicas": 3, "progressDeadlineSeconds": 0},
        "status": {"observedGeneration": 2, "replicas": 3, "updatedReplicas": 3},
    }
    production.objects(api)
    rollout = Rollout(production.stack, production.cluster, Clock(), fail_fast=False)
    with pytest.raises(OpsError, match="api: its new pods do not get ready"):
        rollout._wait_for({"api"})


def test_a_new_image_of_a_row_with_pre_deploy_gets_a_backup_whatever_its_files_are_called() -> None:
    table = {"api": {"build": {}, "preDeploy": ["migrate"]}}
    before = {"honeydue:services": table, "honeydue:release": "aaaaaaa"}
    job = mock.Mock(type=JOB, urn="::api-pre-deploy", op=mock.Mock(value="replace"))
    build = mock.Mock(type="command", urn="Command::release")
    variable = {"honeydue:environment": {"NEXT_PUBLIC_NAME": "b"}}
    for change, steps, expected in (
        ({"honeydue:release": "bbbbbbb"}, [job, build], True),
        (variable, [job, build], True),
        (variable, [job], False),
    ):
        plan = mock.Mock(good=mock.Mock(config=before), config=before | change, steps=steps)
        assert _may_migrate(plan) == expected
