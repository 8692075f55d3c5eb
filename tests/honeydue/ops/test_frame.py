"""Test the steps that all commands share. test_every_command.py tests that each takes them."""

from __future__ import annotations

import signal

import pytest

from honeydue.errors import OpsError
from honeydue.ops import frame
from honeydue.ops.pulumi.failures import StalePlanError
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.releases import started


def test_a_pending_revision_counts_as_a_running_update(prod: FakeProduction) -> None:
    program = FakeProgram(prod)
    with pytest.raises(OpsError):
        program.up({"release": "badbad0"})
    frame.require_no_running_update(prod.stack, frame.Consent(break_lock=False))

    prod.set_history(started(program.plan_of_the_file(), {}).history)

    with pytest.raises(OpsError, match=r"(?s)applying revision 3 .*--break-lock"):
        frame.require_no_running_update(prod.stack, frame.Consent(break_lock=False))
    frame.require_no_running_update(prod.stack, frame.Consent(break_lock=True))


def test_the_block_does_not_run_after_another_deploy(prod: FakeProduction) -> None:
    stack = prod.stack
    stack.history()
    prod.deploy("aaaaaaa", "bbbbbbb")
    with pytest.raises(StalePlanError), frame.locked(stack, "move"):
        pytest.fail("the plan is stale")
    assert "configmaps/operation" not in prod.cluster.others


def test_a_hang_up_is_ignored_only_during_the_block(prod: FakeProduction) -> None:
    before = signal.getsignal(signal.SIGHUP)
    with frame.locked(prod.stack, "move"):
        assert "configmaps/operation" in prod.cluster.others
        assert signal.getsignal(signal.SIGHUP) == signal.SIG_IGN
    assert signal.getsignal(signal.SIGHUP) == before
