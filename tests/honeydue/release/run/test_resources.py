"""Which drifted objects Pulumi may update."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from pulumi_kubernetes.apps import v1 as apps

from honeydue.clients.pulumi.state import State
from honeydue.release.run.resources import Resources
from tests.support.recording import record
from tests.support.releases import FIRST, after, edited, scaled


@pytest.mark.parametrize(
    ("edits", "frozen"), [({"operator.sshCidrs": []}, {"worker"}), ({"release": "bbbbbbb"}, set())]
)
def test_a_stopped_worker_stays_stopped_unless_the_run_deploys(
    edits: dict[str, Any], frozen: set[str]
) -> None:
    urn = "urn:pulumi:prod::honeydue::kubernetes:apps/v1:Deployment::worker"
    production = replace(after({}), drifts=(replace(scaled("worker", 0), urn=urn),))

    def program() -> None:
        Resources(production.plan(edited(FIRST, edits)), State())
        for name in ("api", "worker"):
            apps.Deployment(name, spec={"selector": {}, "template": {}})

    assert {item.name for item in record(program) if item.ignore_changes == ("*",)} == frozen
