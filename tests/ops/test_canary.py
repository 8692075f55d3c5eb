"""The first new pod of a release is compared with the old ones, by Traefik's access log."""

from __future__ import annotations

import json

import pytest
from lightkube.resources.core_v1 import Pod

from honeydue.clients import traffic
from honeydue.errors import OpsError
from ops.commands.deploy import deploy
from ops.release import canary
from tests.ops.production import Production
from tests.program.fake_cluster import typed


def test_canary_statistics_count_only_the_pods_own_requests() -> None:
    def request(pod: str, status: int, minute: int) -> str:
        about = {"DownstreamStatus": status, "Duration": 1_000_000, "ServiceAddr": f"{pod}:8000"}
        return json.dumps({"StartUTC": f"2026-12-01T03:0{minute}:00.123456789Z", **about})

    log = ["another line", request("old", 200, 2), request("new", 200, 0), request("new", 500, 2)]
    pod = {"metadata": {"creationTimestamp": "2026-12-01T03:01:00Z"}, "status": {"podIP": "new"}}
    requests = traffic.answered_by([typed(Pod, pod)], traffic.read("\n".join(log)))
    assert canary._row("new", requests) == ("new", "1", "100.0%", "1 ms", "1 ms")


def test_canary_refuses_without_a_terminal(production: Production) -> None:
    with pytest.raises(OpsError, match="no terminal"):
        deploy(production.stack, "bbbbbbb", canary=True, yes=True)
    assert production.release == "aaaaaaa"
