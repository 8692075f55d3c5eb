"""The shortcuts that make a recorded run fast must not change what the program declares."""

from __future__ import annotations

from contextlib import nullcontext
from typing import Any

import pytest

from honeydue.release.history.store import STASH
from tests.support.program import rerun
from tests.support.recording import Recording
from tests.support.sample import EVERYTHING


def declared(recording: Recording) -> dict[str, Any]:
    """The history is left out, because it has the time of the run."""
    requests = [request for request in recording.requests if "aliases" in request]
    return {
        "resources": {resource.urn: resource for resource in recording if resource.type != STASH},
        "aliases": {(request["type"], request["name"]): request["aliases"] for request in requests},
        "outputs": recording.component_outputs,
        "secret exports": recording.secret_exports,
    }


@pytest.mark.usefixtures("vendors")
@pytest.mark.parametrize("preview", [True, False])
def test_the_unchanged_sdk_declares_the_same(
    monkeypatch: pytest.MonkeyPatch, preview: bool
) -> None:
    with_shortcuts = rerun(monkeypatch, EVERYTHING, preview=preview)
    monkeypatch.setattr("tests.support.recording.sdk_shortcuts", nullcontext)
    without_shortcuts = rerun(monkeypatch, EVERYTHING, preview=preview)

    assert declared(with_shortcuts) == declared(without_shortcuts)
