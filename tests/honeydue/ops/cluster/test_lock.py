"""Test locking: errors identify the holder, and a killed holder blocks nothing."""

from __future__ import annotations

import json
import os
import socket
from typing import Any, cast

import pytest
from pulumi import automation

from honeydue.clients.kubernetes.lock import read_holder
from honeydue.ops import frame
from honeydue.ops.cluster.lock import acquire_lock
from honeydue.ops.pulumi.failures import LockedError
from honeydue.release.preflight import live_cluster
from honeydue.release.preflight.prepare import RunRequest
from tests.support.fake_production import LOCKED, FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.minimal_stack import Production
from tests.support.releases import started


def test_lock_of_a_dead_process_is_ignored(prod: FakeProduction) -> None:
    prod.hold_lock(machine=socket.gethostname(), process=4194305)  # No process has that ID.
    assert prod.ops("nodes upgrade --yes") == 0
    assert read_holder(prod.cluster) is None


def test_a_deploy_removes_the_lock_of_a_killed_update_only_with_break_lock(
    prod: FakeProduction,
) -> None:
    prod.pulumi.lock = "runner@elsewhere (pid 4194305)"
    prod.refuses("deploy --settings-only --yes", "--break-lock")
    assert prod.ops("deploy --settings-only --yes --break-lock") == 0
    assert not prod.pulumi.lock


def test_only_one_of_two_commands_acquires_the_lock(prod: FakeProduction) -> None:
    with acquire_lock(prod.stack, "one"):
        prod.refuses("nodes restart --yes", "one, by")


@pytest.mark.parametrize(
    ("holder", "typed"),
    [({"machine": socket.gethostname(), "process": 4194305}, None), ({}, ["y"])],
    ids=["its process is gone", "the operator confirms its kill"],
)
def test_the_lock_of_a_dead_command_is_no_reason_to_cancel_an_update(
    prod: FakeProduction, holder: dict[str, object], typed: list[str] | None
) -> None:
    """A plain `pulumi up` ignores such a lock, so it may be running."""
    prod.deploy("bbbbbbb", "aaaaaaa")
    prod.hold_lock(**holder)
    prod.pulumi.lock = "ben@desktop (pid 1)"

    assert prod.ops("rollback --yes", typed=typed) == 1

    assert (prod.pulumi.lock, prod.pulumi.updates) == ("ben@desktop (pid 1)", [])
    assert "--break-lock" in prod.output


def test_break_lock_removes_both_locks(prod: FakeProduction) -> None:
    prod.deploy("bbbbbbb", "aaaaaaa")
    prod.hold_lock()
    prod.pulumi.lock = "anna@laptop (pid 1)"
    assert prod.ops("rollback --yes --break-lock") == 0
    assert (prod.pulumi.lock, read_holder(prod.cluster)) == ("", None)


@pytest.mark.parametrize(
    ("command", "typed"),
    [
        ("deploy bbbbbbb --break-lock", ["n"]),
        ("nodes restart --break-lock", ["n"]),
        ("deploy bbbbbbb", ["y", "n"]),
    ],
)
def test_a_declined_command_says_that_it_has_removed_the_lock(
    prod: FakeProduction, command: str, typed: list[str]
) -> None:
    prod.hold_lock()
    assert prod.ops(command, typed=typed) == 1
    assert read_holder(prod.cluster) is None
    assert "Removed the lock of deploy, by anna on laptop" in prod.output
    assert prod.output.endswith("Nothing else was changed.\n")
    assert ("Removed any lock of Pulumi's" in prod.output) == ("--break-lock" in command)


def test_a_command_recognises_its_lock_after_the_host_name_has_changed(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A Mac takes its name from the network. The automatic rollback looks at the lock again."""

    def prepare(request: RunRequest) -> RunRequest:
        live_cluster.read_production_before_run(request.state, request.seen)
        return request

    names = ["Annas-MacBook-Pro.local"]
    monkeypatch.setattr("honeydue.ops.pulumi.engine.prepare", prepare)  # `prod` skips the lock.
    monkeypatch.setattr("pulumi.runtime.is_dry_run", lambda: False)
    monkeypatch.setattr(socket, "gethostname", lambda: names[-1])
    FakeProgram(prod).meanwhile = lambda: names.append("Mac.lan")

    assert prod.run("deploy badbad0 --yes") == 3, prod.output


def test_an_update_that_was_refused_by_a_lock_cancels_nothing_and_rolls_nothing_back(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = FakeProgram(prod)
    program.edit({"release": "ccccccc"})
    theirs = started(program.plan_of_the_file(), {}).history
    program.edit({"release": "aaaaaaa"})
    attempts: list[object] = []
    up = automation.Stack.up

    def another_up_is_first(**options: Any) -> object:
        attempts.append(options["message"])
        prod.pulumi.lock = "ben@desktop (pid 1)"
        prod.set_history(theirs)
        return cast("Any", up)(**options)

    monkeypatch.setattr(automation.Stack, "up", staticmethod(another_up_is_first))

    assert prod.ops("deploy bbbbbbb --yes") == 1

    assert (prod.pulumi.lock, len(attempts)) == ("ben@desktop (pid 1)", 1)
    assert "ops rollback" not in prod.output


def test_cluster_lock_acquired_during_the_prompt_is_not_broken(prod: FakeProduction) -> None:
    prod.hold_lock()

    assert prod.ops("restart api", typed=["y"], meanwhile=lambda: prod.hold_lock(user="ben")) == 1

    assert "deploy, by ben on laptop" in prod.output
    assert "--break-lock" in prod.output
    assert "ben" in str(read_holder(prod.cluster))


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
        production.stack.engine.up(RunRequest(), message="")
    with pytest.raises(LockedError, match="anna@laptop"):
        production.stack.backend.replace_state(production.stack.backend.export())
    settings = production.stack.settings.file
    valid = settings.read_text()
    settings.write_text("<<<<<<< HEAD: {")  # This must not stop a rollback.
    try:
        frame.require_no_running_command(production.stack, frame.Consent(break_lock=True))
        assert not file.exists()
    finally:
        settings.write_text(valid)


def test_a_forged_lock_is_read(prod: FakeProduction) -> None:
    prod.hold_lock(process=1e999)
    assert "an unknown command" in str(read_holder(prod.cluster))


def test_a_command_whose_lock_was_broken_does_not_release_the_next_one(
    prod: FakeProduction,
) -> None:
    with acquire_lock(prod.stack, "deploy"):
        prod.hold_lock(user="ben")
    assert "ben" in str(read_holder(prod.cluster))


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
    assert (read_holder(prod.cluster) is None) == (answer == "y")
