"""Runs the real `__main__.py` in this process, with fake vendors and fake release steps."""

from __future__ import annotations

import base64
import json
import os
import re
import runpy
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from honeydue.application.traefik_middlewares import Middlewares
from honeydue.clients.kubernetes.client import Response
from honeydue.clients.kubernetes.cluster import Cluster, Node
from honeydue.config.operation import Operation
from honeydue.errors import UnreachableError
from honeydue.kubernetes import access, chart_job
from honeydue.release.run.inputs import Request
from rehearsal.clouds.cloudflare import FakeCloudflare
from rehearsal.clouds.http import Listener
from rehearsal.home import REPOSITORY
from tests.support import sample
from tests.support.hetzner_cloud import Running, running
from tests.support.provider_outputs import vendor
from tests.support.recording import Outputs, Recorded, Recording, record
from tests.support.steps import Steps

MAIN = REPOSITORY / "__main__.py"
_recordings: dict[str, Recording] = {}


class UnreachableCluster(Cluster):
    def __init__(self) -> None:
        pass

    def nodes(self) -> dict[str, Node]:
        raise UnreachableError("nobody answers")

    def try_request(self, *_: Any, **__: Any) -> Response:
        return Response(0, "no response")


async def nothing(*_: object, **__: object) -> dict[str, Any]:
    return {}


@dataclass(frozen=True)
class Vendors:
    hetzner: Running
    cloudflare: FakeCloudflare


@contextmanager
def fake_vendors() -> Iterator[Vendors]:
    """Point the program at empty fake vendors. The cluster is unreachable."""
    token, dns = sample.CONFIG["hcloudToken"], sample.CONFIG["dns"]
    with (
        tempfile.TemporaryDirectory() as folder,
        running(Path(folder), token=token) as hetzner,
        pytest.MonkeyPatch.context() as patch,
    ):
        hetzner.session.headers["Authorization"] = f"Bearer {token}"
        zones = {dns["zoneId"]: dns["zone"]}
        cloudflare = FakeCloudflare(Path(folder, "cloudflare.json"), None, zones)
        listener = Listener(cloudflare.wsgi_app).start()
        patch.setenv("HCLOUD_ENDPOINT", hetzner.endpoint)
        patch.setenv("CLOUDFLARE_BASE_URL", f"{listener.url}/client/v4")
        patch.setattr(access, "shared_client", lambda *_: UnreachableCluster())
        patch.setattr(chart_job, "wait", nothing)
        patch.setattr(Middlewares, "_validate", nothing)
        try:
            yield Vendors(hetzner, cloudflare)
        finally:
            listener.stop()


def run(*changes: sample.Change) -> Recording:
    """Record a first `up`. The result is cached, so the run has its own fake vendors."""
    config = json.dumps(sample.settings(*changes).config)
    if config not in _recordings:
        with fake_vendors(), pytest.MonkeyPatch.context() as patch:
            _recordings[config] = rerun(patch, *changes)
    return _recordings[config]


def rerun(
    monkeypatch: pytest.MonkeyPatch,
    *changes: sample.Change,
    preview: bool = False,
    outputs: Outputs = vendor,
    state: Iterable[Recorded] = (),
    operation: Operation | None = None,
    steps: Steps | None = None,
    stack: str = "prod",
) -> Recording:
    """Record a run that starts from `state`. The test must use the fixture `vendors`."""
    assert "HCLOUD_ENDPOINT" in os.environ, "this would query the real vendors"
    (steps or Steps()).install(monkeypatch)
    settings = sample.settings(*changes, stack=stack)
    monkeypatch.setattr("honeydue.release.run.inputs.load_settings", lambda: settings)
    entries = [{"id": item.outputs.get("id", item.name), **vars(item)} for item in state]
    deployment = {"resources": entries}

    def program() -> None:
        """Pass the state and the operation in the way that `ops` does."""
        runpy.run_path(str(MAIN), {"request": Request(operation, export=lambda: deployment)})

    return record(program, outputs=outputs, preview=preview, stack=stack)


def shows(text: str, secret: str) -> bool:
    """Search for the value, including inside nested base64."""
    inside = re.findall("(?:XXXX){5,}(?:XXX=|XX==)?".replace("X", "[A-Za-z0-9+/]"), text)
    return secret in text or any(
        shows(base64.b64decode(resource).decode("latin-1"), secret) for resource in inside
    )
