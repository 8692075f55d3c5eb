"""Test what a one-off pod deletes, where its secrets are, and how it is judged."""

from __future__ import annotations

import json
from datetime import UTC, datetime, timedelta
from typing import Any

import httpx2
import pytest

from tests.support.fake_cluster import pod
from tests.support.fake_production import FakeProduction
from tests.support.fake_pulumi import secure

PASSWORD = "the-database-password"


def ended(name: str, service: str, minutes: float, code: int = 0) -> dict[str, Any]:
    finished = (datetime.now(UTC) - timedelta(minutes=minutes)).isoformat()
    return in_state(name, service, terminated={"exitCode": code, "finishedAt": finished})


def in_state(name: str, service: str, **state: object) -> dict[str, Any]:
    manifest = pod(name, "honeydue-1", **{"app.kubernetes.io/name": service})
    del manifest["metadata"]["ownerReferences"]
    status = {"name": "own", "image": "", "imageID": "", "ready": False, "restartCount": 0}
    manifest["spec"]["containers"] = [{"name": "own"}]
    manifest["status"]["containerStatuses"] = [status | {"state": state}]
    return manifest


@pytest.fixture
def created(prod: FakeProduction) -> list[dict[str, Any]]:
    """Provide the pods that are created. Each exits with 3 at once."""
    database = {"host": "db.vendor.net", "name": "app", "user": "app", "backups": False}
    prod.edit({"honeydue:database": database | {"password": secure(PASSWORD)}})
    prod.install_tool("kubectl", "exit 0")
    pods: list[dict[str, Any]] = []

    def respond(request: httpx2.Request) -> httpx2.Response:
        *_, kind, name = request.url.path.split("/")
        if (request.method, name) == ("POST", "pods"):
            pods.append(json.loads(request.content))
            prod.cluster.pods.append(ended(pods[-1]["metadata"]["name"], "database.run", 0, code=3))
            return httpx2.Response(201, json=pods[-1])
        if (request.method, kind) == ("GET", "pods"):
            (found,) = (pod for pod in prod.cluster.pods if pod["metadata"]["name"] == name)
            return httpx2.Response(200, json=found)
        return httpx2.Response(200) if name == "log" else prod.cluster.respond(request)

    prod.network.kubernetes = respond
    return pods


def test_psql_has_its_password_in_a_secret_that_does_not_outlive_its_pod(
    prod: FakeProduction, created: list[dict[str, Any]]
) -> None:
    assert prod.ops("database psql") == 3

    (manifest,) = created
    assert PASSWORD not in json.dumps(manifest)
    assert manifest["spec"]["restartPolicy"] == "Never", "the command must not run twice"
    creation, adoption, _ = (body for _, path, body in prod.cluster.requests if "/secrets" in path)
    assert PASSWORD in creation["stringData"].values()
    (owner,) = adoption["metadata"]["ownerReferences"]
    assert owner["uid"] == manifest["metadata"]["name"]
    assert not [name for name in prod.cluster.others if name.startswith("secrets/")]
    assert prod.cluster.pods == []
    assert not prod.plaintext(PASSWORD)


@pytest.mark.usefixtures("created")
def test_only_one_off_pods_that_ended_long_ago_are_deleted(prod: FakeProduction) -> None:
    kept = [
        in_state("api-run-running", "api.run", running={}),
        ended("api-run-being-read", "api.run", minutes=5),
        ended("api-pre-deploy-failed", "api-pre-deploy", minutes=60),
    ]
    prod.cluster.pods = [*kept, ended("api-run-abandoned", "api.run", minutes=60)]

    prod.ops("database psql")

    assert prod.cluster.pods == kept
