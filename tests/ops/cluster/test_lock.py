"""Test locking: errors identify the holder, and a killed holder blocks nothing."""

from __future__ import annotations

import json
import os
import socket
import subprocess
from contextlib import suppress
from datetime import UTC, datetime
from types import SimpleNamespace
from unittest import mock

import pytest

from honeydue.clients.kubernetes.lock import current
from ops.cluster import lock
from ops.cluster.lock import acquire_lock
from ops.pulumi.backend import UpdateSummary
from ops.pulumi.failures import LockedError
from tests.support.fake_production import LOCKED, FakeProduction
from tests.support.minimal_stack import Production


def test_lock_of_a_dead_process_is_ignored(prod: FakeProduction) -> None:
    prod.hold_lock(machine=socket.gethostname(), process=4194305)  # No process has that ID.
    assert prod.ops("nodes upgrade --yes") == 0
    assert current(prod.cluster) is None


def test_a_deploy_removes_the_locks_of_a_job_that_was_killed_before_its_revision(
    prod: FakeProduction,
) -> None:
    prod.pulumi.lock = "runner@elsewhere (pid 4194305)"
    prod.refuses("deploy --settings-only --yes", "--break-lock")
    prod.pulumi.lock = f"runner@{socket.gethostname()} (pid 4194305)"
    assert prod.ops("deploy --settings-only --yes") == 0
    assert not prod.pulumi.lock


def test_a_rollback_removes_both_locks_of_a_killed_command(prod: FakeProduction) -> None:
    prod.deploy("bbbbbbb", "aaaaaaa")
    prod.hold_lock(machine=socket.gethostname(), process=4194305)
    prod.pulumi.lock = f"anna@{socket.gethostname()} (pid 4194305)"
    assert prod.ops("rollback --yes") == 0
    assert not prod.pulumi.lock


def test_only_one_of_two_commands_acquires_the_lock(prod: FakeProduction) -> None:
    with acquire_lock(prod.stack, "one"):
        prod.refuses("nodes restart --yes", "one, by")


def test_cluster_lock_acquired_during_the_prompt_is_not_broken(prod: FakeProduction) -> None:
    prod.hold_lock()

    assert prod.ops("restart api", typed=["y"], meanwhile=lambda: prod.hold_lock(user="ben")) == 1

    assert "deploy, by ben on laptop" in prod.output
    assert "--break-lock" in prod.output
    assert "ben" in str(current(prod.cluster))


def test_pulumi_lock_acquired_during_the_prompt_is_not_broken(prod: FakeProduction) -> None:
    def lock_as_ben() -> None:
        prod.pulumi.lock = "ben@desktop (pid 1)"

    prod.pulumi.lock = "anna@laptop (pid 1)"

    assert prod.ops("restart api", typed=["y", "n"], meanwhile=lock_as_ben) == 1

    assert prod.pulumi.lock == "ben@desktop (pid 1)"


@pytest.mark.parametrize("is_the_same_update", [True, False])
def test_pulumi_cloud_lock_is_recognized_although_its_relative_time_changes(
    prod: FakeProduction, is_the_same_update: bool
) -> None:
    def start_update() -> None:
        prod.pulumi.running_update = "anna"
        prod.pulumi.history = [
            UpdateSummary("update", datetime.now(UTC), "", {}, {}, "in-progress")
        ]

    def let_time_pass() -> None:
        prod.pulumi.running_since = "25 seconds ago"
        if not is_the_same_update:
            start_update()

    start_update()

    prod.ops("restart api", typed=["y", "n"], meanwhile=let_time_pass)

    assert (not prod.pulumi.running_update) == is_the_same_update


@pytest.mark.gate
def test_break_lock_removes_the_lock_file_of_the_real_pulumi(production: Production) -> None:
    holder = {
        "pid": 1,
        "username": "anna",
        "hostname": "laptop",
        "timestamp": "2026-12-01T03:00:00Z",
    }
    file = production.folder / "state/.pulumi/locks/organization/honeydue/test/1.json"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(json.dumps(holder))
    with pytest.raises(LockedError, match="anna@laptop"):
        lock.break_pulumi_lock(production.stack, force=False)
    settings = production.stack.settings.file
    valid = settings.read_text()
    settings.write_text("<<<<<<< HEAD: {")  # This must not stop a rollback.
    try:
        lock.break_locks(production.stack, force=True)
        assert not file.exists()
        assert not production.stack.backend.locked()
    finally:
        settings.write_text(valid)


def test_a_forged_lock_is_read(prod: FakeProduction) -> None:
    prod.hold_lock(process=1e999)
    assert "an unknown command" in str(current(prod.cluster))


def test_a_command_whose_lock_was_broken_does_not_release_the_next_one(
    prod: FakeProduction,
) -> None:
    with acquire_lock(prod.stack, "deploy"):
        prod.hold_lock(user="ben")
    assert "ben" in str(current(prod.cluster))


def test_the_lock_of_a_process_that_runs_on_this_machine_is_not_offered_for_breaking(
    prod: FakeProduction,
) -> None:
    prod.hold_lock(machine=socket.gethostname(), process=os.getppid())
    prod.refuses("nodes restart --yes", LOCKED, ["y"])


def test_the_same_process_id_on_another_machine_is_another_command(prod: FakeProduction) -> None:
    prod.hold_lock(process=os.getpid())
    prod.refuses("rebuild --new-keys --yes --stack prod --allow-danger", LOCKED)


@pytest.mark.parametrize("answer", ["y", "n"])
def test_locks_of_another_machine_are_broken_only_if_the_operator_confirms_the_kill(
    prod: FakeProduction, answer: str
) -> None:
    prod.hold_lock()
    prod.ops("restart api", typed=[answer])
    assert (current(prod.cluster) is None) == (answer == "y")

    prod.cluster.others.pop("configmaps/operation", None)
    prod.pulumi.lock = "anna@laptop (pid 4194305)"  # No process here has that ID.
    prod.ops("restart api", typed=[answer])
    assert (not prod.pulumi.lock) == (answer == "y")


@pytest.mark.parametrize("name", ["pulumi", "another"])
def test_pulumis_lock_is_kept_only_while_its_local_process_is_a_running_pulumi(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    command = [f"/a folder/{name}", "-"]
    with subprocess.Popen(command, executable="cat", stdin=subprocess.PIPE) as process:
        prod.pulumi.lock = f"anna@{socket.gethostname()} (pid {process.pid})"
        waiting = SimpleNamespace(sleep=mock.Mock(side_effect=KeyboardInterrupt))
        monkeypatch.setattr(lock, "time", waiting)
        with suppress(KeyboardInterrupt):
            lock.break_pulumi_lock(prod.stack, force=True)
    assert bool(prod.pulumi.lock) == (name == "pulumi")
