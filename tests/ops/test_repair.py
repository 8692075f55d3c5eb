"""What tests/faults cannot have: something was just being replaced."""

from __future__ import annotations

from typing import Any

import pytest

from honeydue.errors import OpsError
from ops.pulumi.stack import Exported
from ops.pulumi.state import put
from ops.repair import repair
from tests.ops.production import Production

SERVER = {"urn": "urn:pulumi:prod::honeydue::hcloud:index/server:Server::honeydue-1", "inputs": {}}


def _after(old: dict[str, Any]) -> list[dict[str, Any]]:
    state = Exported('{"deployment": {}}')
    state["resources"] = [{**SERVER, **old}]
    put(state, {**SERVER, "id": "7"})
    return list(state["resources"])


def test_the_one_that_it_replaces_is_deleted_by_the_next_up_if_it_is_still_there() -> None:
    (only,) = _after({"id": "6", "pendingReplacement": True})
    assert only["id"] == "7"
    new, old = _after({"id": "6"})
    assert (new["id"], new.get("delete")) == ("7", None)
    assert (old["id"], old["delete"]) == ("6", True)


def test_users_are_not_sent_to_a_node_that_is_just_replaced(production: Production) -> None:
    production.maintain("replace honeydue-2")
    with pytest.raises(OpsError, match="first: python -m ops nodes replace honeydue-2"):
        repair(production.stack, yes=True)
