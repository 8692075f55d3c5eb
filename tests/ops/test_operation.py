"""One operation at a time: an error says whose it is, and a killed one stops nobody."""

from __future__ import annotations

import json
import os
from datetime import UTC, datetime
from typing import Any
from unittest import mock

import pytest

from honeydue.errors import OpsError
from ops.cluster import operation
from ops.cluster.operation import NAME, alone, current
from ops.deploy import deploy
from ops.pulumi.failures import LockedError
from tests.ops.production import Production


def begun(production: Production, **by: Any) -> None:
    """Another command has begun, and has not ended."""
    who = {"title": "deploy 237c6b8", "user": "anna", "machine": "laptop", "process": 1, **by}
    found = {
        "metadata": {"creationTimestamp": datetime.now(UTC).isoformat(), "uid": str(who)},
        "data": {"by": json.dumps(who)},
    }
    production.cluster.others[f"configmaps/{NAME}"] = found


def test_beside_another_operation_nothing_changes(production: Production) -> None:
    begun(production)
    with pytest.raises(OpsError, match="deploy 237c6b8, by anna on laptop") as refused:
        deploy(production.stack, "bbbbbbb", yes=True)
    assert "python -m ops repair" in refused.value.fix
    assert production.running == production.release == "aaaaaaa"


def test_an_operation_whose_process_has_ended_stops_nobody(
    production: Production, monkeypatch: pytest.MonkeyPatch
) -> None:
    process = os.fork()
    if process == 0:
        os._exit(0)
    os.waitpid(process, 0)
    monkeypatch.setattr("socket.gethostname", lambda: "laptop")
    begun(production, process=process)
    assert deploy(production.stack, "bbbbbbb", yes=True) == 0
    cluster = production.stack.connect()
    assert current(cluster) is None


def test_only_one_of_two_can_begin(production: Production) -> None:
    with alone(production.stack, "one"):
        with pytest.raises(OpsError, match="one, by"), alone(production.stack, "two"):
            pass
        found = current(production.cluster)
        assert found
        assert found.title == "one"


def test_an_operation_that_began_during_the_question_is_not_ended_by_its_answer(
    production: Production, monkeypatch: pytest.MonkeyPatch
) -> None:
    def yes_but_late(*_: object, **__: object) -> bool:
        begun(production, user="ben")
        return True

    begun(production)
    monkeypatch.setattr(operation, "confirmed", yes_but_late)
    operation.end_killed(production.stack)
    with pytest.raises(OpsError, match="by ben"), alone(production.stack, "repair"):
        pass


def test_nor_is_a_run_of_pulumi(monkeypatch: pytest.MonkeyPatch) -> None:
    stack, names = mock.Mock(), ("anna", "ben")
    stack.history.return_value = []
    stack.locked = (LockedError("prod", [(name, "03:00")]) for name in names).__next__
    monkeypatch.setattr(operation, "confirmed", mock.Mock(side_effect=[True, False]))
    assert not operation.unlock(stack, yes=False)
    stack.unlock.assert_not_called()


@pytest.mark.parametrize(("started", "removed"), [(("03:00", "03:00"), 1), (("03:00", "03:05"), 0)])
def test_pulumi_cloud_names_only_the_user_and_a_relative_time(
    monkeypatch: pytest.MonkeyPatch, started: tuple[str, str], removed: int
) -> None:
    stack, said = mock.Mock(), ("10 seconds ago", "25 seconds ago")
    stack.history.side_effect = [[mock.Mock(start_time=time)] for time in started]
    stack.locked = (LockedError("prod", [("anna", since)]) for since in said).__next__
    monkeypatch.setattr(operation, "confirmed", mock.Mock(side_effect=[True, False]))
    operation.unlock(stack, yes=False)
    assert stack.unlock.call_count == removed
