"""Test the safe sequence through the commands. test_every_command.py tests that each calls it."""

from __future__ import annotations

import signal
from typing import Any

import pytest

from honeydue.clients.kubernetes.lock import read_holder
from honeydue.ops.pulumi.stack import Stack
from tests.support.fake_production import HOST, LOCKED, NODES, FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import secure
from tests.support.fake_workloads import add_deployment
from tests.support.releases import started

ONLY_ONE_NODE = {"honeydue:cluster.nodes": [{"name": "honeydue-1"}]}
DIRECT = ["nodes restart honeydue-2 --yes", "nodes replace honeydue-2 --yes", "restart api"]
"""Commands that change the cluster without Pulumi, whose lock therefore does not stop them."""


def begin_a_plain_up(prod: FakeProduction) -> None:
    """Leave the history as a running `pulumi up` has it, or one that Ctrl-C has ended."""
    program = FakeProgram(prod)
    program.edit({"release": "bbbbbbb"})
    prod.set_history(started(program.plan_of_the_file(), {}).history)
    program.edit({"release": "aaaaaaa"})


# The copy of the stack file


@pytest.mark.parametrize("command", ["repair", "rebuild", "rebuild --from-file", "deploy bbbbbbb"])
def test_a_file_that_is_pulled_at_the_prompt_is_neither_applied_nor_overwritten(
    prod: FakeProduction, command: str
) -> None:
    FakeProgram(prod)
    approved = prod.setting("honeydue:cluster")

    assert prod.ops(command, typed=["y"], meanwhile=lambda: prod.edit(ONLY_ONE_NODE)) == 0

    (update,) = prod.pulumi.updates
    assert update.config.get("honeydue:cluster") == approved
    assert prod.setting("honeydue:cluster.nodes") == [{"name": "honeydue-1"}]


@pytest.mark.parametrize("command", ["repair", "rebuild", "nodes replace honeydue-2"])
def test_a_conflict_that_is_pulled_at_the_prompt_does_not_stop_the_approved_plan(
    prod: FakeProduction, command: str
) -> None:
    def pull() -> None:
        prod.file.write_text(f"<<<<<<< HEAD\n{prod.file.read_text()}=======\n>>>>>>> main\n")

    assert prod.ops(command, typed=["y"], meanwhile=pull) == 0


def test_the_plan_is_made_from_the_copy_and_not_from_an_earlier_reading(
    prod: FakeProduction,
) -> None:
    """The rebuild reads the file before its question about DNS, and copies it afterwards."""
    prod.crash("honeydue-3")

    assert prod.ops("rebuild", typed=["y", "y"], meanwhile=lambda: prod.edit(ONLY_ONE_NODE)) == 4

    assert "DANGER: the server honeydue-2 will be deleted" in prod.output
    assert not prod.pulumi.updates


def test_an_unchanged_file_is_decrypted_only_once(prod: FakeProduction) -> None:
    assert prod.ops("repair --yes") == 0
    assert sum(line.startswith("pulumi config --json") for line in prod.pulumi.command_lines) == 1


# Other runs


@pytest.mark.parametrize("command", DIRECT)
def test_no_node_or_pod_is_restarted_beside_a_plain_up(prod: FakeProduction, command: str) -> None:
    begin_a_plain_up(prod)
    add_deployment(prod, "api")

    prod.refuses(command, "Pulumi may still be applying revision 2")
    assert "--break-lock" in prod.output
    prod.refuses(command, "Has that run ended?", typed=["n"])
    assert (prod.events, prod.cluster.requests) == ([], [])


@pytest.mark.parametrize("command", DIRECT)
def test_the_operator_may_confirm_that_the_run_has_ended_which_cancels_nothing(
    prod: FakeProduction, command: str
) -> None:
    begin_a_plain_up(prod)
    add_deployment(prod, "api")

    assert prod.ops(command, typed=["y"]) == 0

    assert not [line for line in prod.pulumi.command_lines if "cancel" in line]


def test_without_a_terminal_break_lock_confirms_it(prod: FakeProduction) -> None:
    begin_a_plain_up(prod)
    assert prod.ops("nodes restart honeydue-2 --yes --break-lock") == 0


def test_a_run_that_has_failed_is_known_to_have_ended(prod: FakeProduction) -> None:
    FakeProgram(prod)
    assert prod.ops("deploy badbad0 --yes --no-rollback") == 4
    assert prod.ops("nodes restart honeydue-2 --yes") == 0


def test_an_up_that_begins_at_the_prompt_stops_the_command(prod: FakeProduction) -> None:
    assert prod.ops("nodes restart", typed=["y"], meanwhile=lambda: begin_a_plain_up(prod)) == 1

    assert "modified since the plan was shown" in prod.output
    assert (prod.events, read_holder(prod.cluster)) == ([], None)


def test_a_command_that_begins_at_the_prompt_stops_an_erasure(prod: FakeProduction) -> None:
    command = "rebuild --new-keys --allow-danger"

    assert prod.ops(command, typed=["prod"], meanwhile=prod.hold_lock) == 1

    assert (prod.events, prod.pulumi.updates) == ([], [])


# What a recovery does not need


@pytest.mark.parametrize("command", ["rollback 1", "repair", "rebuild", "allow-ip 192.0.2.9"])
def test_an_interrupted_run_blocks_no_recovery(prod: FakeProduction, command: str) -> None:
    begin_a_plain_up(prod)
    assert prod.ops(f"{command} --yes") == 0


def test_a_rollback_needs_no_stack_file(prod: FakeProduction) -> None:
    prod.deploy("bbbbbbb", "aaaaaaa")
    FakeProgram(prod)
    prod.file.write_text("<<<<<<< HEAD: {")
    assert prod.ops("rollback --yes") == 0


def test_allow_ip_needs_no_lock_and_no_state(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    prod.hold_lock()
    monkeypatch.setattr(Stack, "history", lambda _: pytest.fail("it has read the history"))
    assert prod.ops("allow-ip 192.0.2.9 --yes") == 0


def test_no_other_run_keeps_a_dead_node_in_dns(prod: FakeProduction) -> None:
    begin_a_plain_up(prod)
    prod.hold_lock()
    prod.pulumi.lock = "anna@laptop (pid 1)"
    prod.lose("honeydue-3")

    assert prod.ops("rebuild --yes") == 4

    assert LOCKED in prod.output
    assert prod.in_dns() == NODES[:2]


# The change itself


def test_only_the_change_holds_the_lock_and_ignores_a_hang_up(prod: FakeProduction) -> None:
    seen: list[Any] = []

    def look() -> None:
        is_ignored = signal.getsignal(signal.SIGHUP) == signal.SIG_IGN
        seen.append((bool(read_holder(prod.cluster)), is_ignored))

    prod.pulumi.after_an_import = look  # A rebuild imports the state before Pulumi runs.
    assert prod.ops("rebuild", typed=["y"], meanwhile=look) == 0
    look()

    assert seen == [(False, False), (True, True), (False, False)]


@pytest.mark.parametrize("command", ["repair", "rollback 1", "rebuild"])
def test_the_advice_after_a_danger_keeps_the_variables_of_the_run(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    FakeProgram(prod).up({"services.api.hosts": ["api", "more"]})
    prod.edit(ONLY_ONE_NODE)
    prod.pulumi.steps = [("replace", "hcloud:index/server:Server", "honeydue-1")]
    prod.network.apps["more.myhoneydue.com"] = prod.network.apps[HOST]
    monkeypatch.setenv("HONEYDUE_NO_VERIFY", "1")

    prod.refuses(f"{command} --yes", f"HONEYDUE_NO_VERIFY=1 ops {command} ")


@pytest.mark.parametrize("command", ["deploy aaaaaaa", "rollback"])
def test_a_dry_run_prints_the_same_choices_as_the_refusal(
    prod: FakeProduction, command: str
) -> None:
    program = FakeProgram(prod)
    program.up({"secrets.SECRET_KEY": secure("a-first-value")})
    program.up({"release": "bbbbbbb", "secrets.SECRET_KEY": secure("a-rotated-value")})
    prod.refuses(f"{command} --yes", "DANGER")
    choices = prod.output.partition("  fix: ")[2]
    assert "--allow-danger" in choices

    assert prod.changes_nothing(f"{command} --dry-run") == 0
    assert prod.output.endswith(f"  fix: {choices}Nothing was changed.\n")

    assert prod.changes_nothing(f"{command} --dry-run --allow-danger") == 0
    assert "fix:" not in prod.output
