"""What the real `__main__.py` records of a run with `--target`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest

from honeydue.release.history.store import read_history
from tests.support.program import rerun, run
from tests.support.provider_outputs import vendor
from tests.support.recording import Recorded
from tests.support.sample import EVERYTHING, config, with_service

pytestmark = [pytest.mark.gate, pytest.mark.usefixtures("vendors")]


def test_a_targeted_firewall_change_is_recorded_without_the_release_in_the_file(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def only_the_firewall(resource: Recorded) -> Mapping[str, Any]:
        if resource.name in ("revision-started", "workloads-worker"):
            return before.named(resource.name).outputs
        return vendor(resource)

    before = run(EVERYTHING)
    firewall = config("operator.sshCidrs", ["198.51.100.7/32"])
    changes = (EVERYTHING, firewall, with_service("worker", memory="400Mi"))
    after = rerun(monkeypatch, *changes, state=before, outputs=only_the_firewall)
    history = read_history(map(vars, after))
    first, targeted = history.revisions
    assert (targeted.action, targeted.changed) == ("targeted", ("operator.sshCidrs",))
    assert history.deployed == first
    assert not history.unfinished
