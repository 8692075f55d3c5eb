"""One operation at a time: an error says whose it is, and a killed one stops nobody."""

from __future__ import annotations

import json
import os
from datetime import UTC, datetime
from typing import Any

import pytest

from honeydue.errors import OpsError
from ops.cluster.operation import NAME, alone, current
from ops.deploy import deploy
from tests.ops.production import Production


def begun(production: Production, **by: Any) -> None:
    """Another command has begun, and has not ended."""
    who = {"title": "deploy 237c6b8", "user": "anna", "machine": "laptop", "process": 1, **by}
    found = {
        "metadata": {"creationTimestamp": datetime.now(UTC).isoformat()},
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
