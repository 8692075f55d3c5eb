"""Which versions' states the program accepts."""

from __future__ import annotations

import json

import pytest

from honeydue.clients.pulumi import state
from honeydue.errors import OpsError
from honeydue.release.history import store
from honeydue.release.history.history import History


def exported(history: object) -> str:
    urn = f"urn:pulumi:prod::honeydue::{store.ARCHIVE}::history"
    entry = {"urn": urn, "type": store.ARCHIVE, "outputs": history}
    return json.dumps({"deployment": {"resources": [entry]}})


def test_a_stack_that_version_3_0_deployed_last_is_refused() -> None:
    history = {"sequence": 4, "revisions": [], "releases": "{}", "rollouts": {}}
    with pytest.raises(OpsError, match=r"older than 3\.1\.0"):
        state.parse(exported(history))


@pytest.mark.parametrize(
    "history", [store.encode(History(), 4), None], ids=["deployed", "interrupted"]
)
def test_a_newer_stack_is_accepted(history: object) -> None:
    assert state.parse(exported(history))["resources"]
