"""Test locking: errors identify the holder, and a killed holder blocks nothing."""

from __future__ import annotations

import json
import os
import socket
from contextlib import suppress
from unittest import mock

import pytest

from honeydue.clients.kubernetes.lock import current
from honeydue.errors import OpsError
from ops import cli
from ops.cluster import lock
from ops.cluster.lock import acquire_lock
from ops.commands.deploy import deploy
from ops.pulumi.failures import LockedError
from ops.pulumi.settings import StackSettings
from tests.support.fake_production import LOCKED, FakeProduction
from tests.support.minimal_stack import Production, hold_lock


@pytest.mark.gate
def test_held_lock_stops_every_change(production: Production) -> None:
    hold_lock(production)
    with pytest.raises(OpsError, match="deploy 237c6b8, by anna on laptop") as refused:
        deploy(production.stack, "bbbbbbb", yes=True)
    assert "--break-lock" in refused.value.fix
    assert production.release == "aaaaaaa"


def test_lock_of_a_dead_process_is_ignored(
    production: Production, monkeypatch: pytest.MonkeyPatch
) -> None:
    process = os.fork()
    if process == 0:
        os._exit(0)
    os.waitpid(process, 0)
    monkeypatch.setattr("socket.gethostname", lambda: "laptop")
    hold_lock(production, process=process)
    with acquire_lock(production.stack, "repair"):
        pass
    cluster = production.stack.connect()
    assert current(cluster) is None


def test_only_one_of_two_commands_acquires_the_lock(production: Production) -> None:
    with acquire_lock(production.stack, "one"):
        with pytest.raises(OpsError, match="one, by"), acquire_lock(production.stack, "two"):
            pass
        holder = current(production.cluster)
        assert holder
        assert holder.title == "one"


def test_cluster_lock_acquired_during_the_prompt_is_not_broken(
    production: Production, monkeypatch: pytest.MonkeyPatch
) -> None:
    def yes_but_late(*_: object, **__: object) -> bool:
        hold_lock(production, user="ben")
        return True

    hold_lock(production)
    monkeypatch.setattr(lock, "_was_killed", yes_but_late)
    lock.break_cluster_lock(production.stack, force=False)
    with pytest.raises(OpsError, match="by ben"), acquire_lock(production.stack, "repair"):
        pass


def test_pulumi_lock_acquired_during_the_prompt_is_not_broken(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    stack, names = mock.Mock(), ("anna", "ben")
    stack.backend.updates.return_value = []
    stack.backend.locked = (LockedError("prod", [(name, "03:00")]) for name in names).__next__
    monkeypatch.setattr(lock, "_was_killed", mock.Mock(side_effect=[True, False]))
    with pytest.raises(LockedError, match="ben"):
        lock.break_pulumi_lock(stack, force=False)
    stack.backend.unlock.assert_not_called()


@pytest.mark.parametrize(("started", "removed"), [(("03:00", "03:00"), 1), (("03:00", "03:05"), 0)])
def test_pulumi_cloud_lock_is_recognized_although_its_relative_time_changes(
    monkeypatch: pytest.MonkeyPatch, started: tuple[str, str], removed: int
) -> None:
    stack, ages = mock.Mock(), ("10 seconds ago", "25 seconds ago")
    stack.backend.updates.side_effect = [[mock.Mock(start_time=time)] for time in started]
    stack.backend.locked = (LockedError("prod", [("anna", since)]) for since in ages).__next__
    monkeypatch.setattr(lock, "_was_killed", mock.Mock(side_effect=[True, False]))
    with suppress(LockedError):
        lock.break_pulumi_lock(stack, force=False)
    assert stack.backend.unlock.call_count == removed


@pytest.mark.parametrize("command", ["repair", "nodes restart"])
def test_yes_breaks_no_lock_of_another_machine(
    production: Production,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    command: str,
) -> None:
    monkeypatch.setattr(StackSettings, "checked", lambda _: mock.Mock())
    hold_lock(production)
    assert cli.main([*command.split(), "--yes"]) == 1
    assert "by anna on laptop" in capsys.readouterr().err
    holder = current(production.cluster)
    assert holder
    assert not holder.killed


@pytest.mark.gate
def test_break_lock_removes_the_existing_locks(production: Production) -> None:
    hold_lock(production)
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
    lock.break_locks(production.stack, force=True)
    with acquire_lock(production.stack, "repair"):
        assert not file.exists()


def test_a_forged_lock_is_read(production: Production) -> None:
    hold_lock(production, process=1e999)
    assert "an unknown command" in str(current(production.cluster))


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
    prod.refuses("rebuild --new-keys --yes --stack prod", LOCKED)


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


def test_pulumis_lock_is_kept_until_its_local_process_has_exited(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    prod.pulumi.lock = f"anna@{socket.gethostname()} (pid {os.getpid()})"
    monkeypatch.setattr("time.sleep", mock.Mock(side_effect=KeyboardInterrupt))
    with pytest.raises(KeyboardInterrupt):
        lock.break_pulumi_lock(prod.stack, force=True)
    assert prod.pulumi.lock
