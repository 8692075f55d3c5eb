"""Test backup status and commands with the real restic and a fake S3."""

from __future__ import annotations

import json
import os
import socket
import subprocess
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final
from unittest import mock

import httpx2
import pytest
from lightkube.models.meta_v1 import ObjectMeta
from lightkube.resources.batch_v1 import Job
from werkzeug.wrappers import Response

from honeydue.application.database_jobs import restic_variables
from honeydue.config.models.database import DatabaseBackups
from honeydue.errors import OpsError
from ops.commands import database
from ops.vendors import backups
from rehearsal.cluster.processes import Supervised, listens
from rehearsal.tools import binaries, cache
from tests.support.fake_cluster import pod, typed
from tests.support.fake_production import DECLINED, FakeProduction
from tests.support.fake_pulumi import secure

SETTINGS: Final = {
    **{"endpoint": "s3.vendor.net", "region": "eu", "bucket": "honeydue"},
    **{"accessKey": "sample-access-key", "secretKey": "sample-secret-key"},
    "password": "sample-Zt5yR8uL1qWn4xKc7vBm2sGh9dJf6pAe3oTi0wQzNb5r",
}


class Bucket:
    """The bucket that holds the backups of `stack`."""

    def __init__(self, url: str) -> None:
        self.credentials = restic_variables(
            DatabaseBackups.model_validate(SETTINGS), "honeydue-prod"
        )
        self.credentials["RESTIC_REPOSITORY"] = f"s3:{url}/honeydue/honeydue-prod"
        settings = SimpleNamespace(
            cluster_name="honeydue", backups=DatabaseBackups.model_validate(SETTINGS)
        )
        self.stack: Any = SimpleNamespace(name="prod", settings=settings)

    def restic(self, *words: str) -> None:
        subprocess.run(
            ["restic", *words], env=os.environ | self.credentials, input="data",
            text=True, check=True, stdout=subprocess.DEVNULL,
        )  # fmt: skip

    def add(self, path: str, days: float, note: str = "") -> None:
        at = f"{datetime.now() - timedelta(days=days):%Y-%m-%d %H:%M:%S}"
        self.restic(
            "backup", "--stdin", f"--stdin-filename={path}", f"--time={at}", f"--tag={note}"
        )

    def findings(self, days: float) -> dict[str, str]:
        """Return the findings as title → fix, for a backup job of the given age in days."""
        created = (datetime.now(UTC) - timedelta(days=days)).isoformat()
        jobs = [{"urn": "urn:pulumi:prod::honeydue::CronJob::database-backup", "created": created}]
        _, findings = backups.check(self.stack, jobs)
        return {finding.title: finding.fix for finding in findings}


@pytest.fixture
def bucket(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Bucket]:
    cache.make(binaries.SERVERS)
    monkeypatch.setenv("RESTIC_CACHE_DIR", str(tmp_path))
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    (tmp_path / "s3/honeydue").mkdir(parents=True)
    command = ["rclone", "serve", "s3", f"{tmp_path}/s3", f"--addr=127.0.0.1:{port}", "--config="]
    s3 = Supervised("s3", command, log=tmp_path / "log").start()
    s3.wait_until(lambda: listens(port))
    monkeypatch.setenv("HONEYDUE_S3", f"http://127.0.0.1:{port}")
    yield Bucket(f"http://127.0.0.1:{port}")
    s3.stop()


@pytest.mark.gate
def test_status_lists_the_backups_in_the_bucket(bucket: Bucket) -> None:
    backup, verify = "the database's backup: late", "the database's restore test: late"
    assert bucket.findings(days=0.1) == {}, "nothing can have been saved yet"
    deleted = "the database's backups: missing"
    assert bucket.findings(days=30).keys() == {backup, verify, deleted}
    bucket.restic("init")
    bucket.add("database", days=0.2, note="12 MB")
    bucket.add("rows", days=3)
    assert bucket.findings(days=3).keys() == {deleted}
    bucket.add("database", days=13)
    assert bucket.findings(days=30) == {}
    bucket.add("rows", days=0, note="people has 0 rows, and had 100")
    assert list(bucket.findings(days=30)) == ["the database: lost rows"]


def test_status_does_not_wait_for_an_unreachable_bucket(
    bucket: Bucket, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backups, "TIMEOUT_SECONDS", 1)
    monkeypatch.setenv("HONEYDUE_S3", "http://127.0.0.1:1")
    with pytest.raises(OpsError, match="bucket is unreachable"):
        bucket.findings(days=30)


def test_restore_reports_the_space_it_needs_before_writing(
    bucket: Bucket, capsys: pytest.CaptureFixture[str]
) -> None:
    bucket.restic("init")
    bucket.add("database", days=0.2, note="12 GB")
    with pytest.raises(OpsError, match="--yes"):
        database.restore(bucket.stack, "latest", "again", server="pg2.vendor.net:5432")
    assert "about 12 GB to pg2.vendor.net" in capsys.readouterr().out
    with pytest.raises(OpsError, match="there is no backup yesterday"):
        database.restore(bucket.stack, "yesterday", "again")


@pytest.mark.parametrize("then", [None, Job(metadata=ObjectMeta(uid="of a colleague"))])
def test_a_job_that_disappears_ends_the_wait(monkeypatch: pytest.MonkeyPatch, then: Any) -> None:
    stack = mock.Mock()
    spec = {"template": {"spec": {"containers": [{"name": "save"}]}}}
    running = typed(Job, {"metadata": {"name": "job", "uid": "ours"}, "spec": spec})
    stack.connect().find.side_effect = [mock.Mock(), running, then]
    monkeypatch.setattr(
        "honeydue.application.database_runs.job_credentials", lambda _: {"database": {}}
    )
    with pytest.raises(OpsError, match="was deleted"):
        database.run(stack, "backup")


class Jobs:
    """Configures backups, and ends each Job at once with `condition`."""

    def __init__(self, prod: FakeProduction) -> None:
        self.condition = "Complete"
        self.variables: list[dict[str, str]] = []
        """The variables of each Job that was created."""
        self._cluster = prod.cluster
        prod.network.kubernetes = self._respond
        prod.network.apps["s3.vendor.net"] = Response(status=403)
        connection = {"host": "db.vendor.net", "name": "app", "user": "app"}
        secrets = {"password": secure("the-database-password"), "backups": SETTINGS}
        prod.edit({"honeydue:database": connection | secrets})
        snapshots = [
            {"short_id": id_, "paths": [path], "time": f"2026-12-0{day}T03:00:00Z"}
            for day, id_, path in (
                (1, "old", "/database"),
                (2, "new", "/database"),
                (3, "t", "/rows"),
            )
        ]
        own = "s3:https://s3.vendor.net/honeydue/honeydue-prod"
        script = (
            f"[ $1 = snapshots -a $RESTIC_REPOSITORY = {own} ] && echo '{json.dumps(snapshots)}'"
        )
        prod.install_tool("restic", script)
        spec = {"initContainers": [], "containers": [{"name": "step", "env": []}]}
        for action in ("backup", "verify", "restore"):
            self._cluster.others[f"cronjobs/database-{action}"] = {
                "metadata": {"name": f"database-{action}"},
                "spec": {"jobTemplate": {"spec": {"template": {"spec": spec}}}},
            }

    def _respond(self, request: httpx2.Request) -> httpx2.Response:
        if request.url.path.endswith("/log"):
            return httpx2.Response(200)
        response = self._cluster.respond(request)
        if request.method == "POST" and request.url.path.endswith("/jobs"):
            job = self._cluster.others[f"jobs/{response.json()['metadata']['name']}"]
            job["status"] = {"conditions": [{"type": self.condition, "status": "True"}]}
            labels = {"batch.kubernetes.io/controller-uid": job["metadata"]["uid"]}
            self._cluster.pods.append(pod("job", "honeydue-1", "Job", **labels))
            (container,) = job["spec"]["template"]["spec"]["containers"]
            self.variables.append(
                {variable["name"]: variable.get("value", "") for variable in container["env"]}
            )
        return response


def test_a_restore_writes_the_chosen_backup_to_a_new_database_that_nothing_uses(
    prod: FakeProduction,
) -> None:
    jobs, file = Jobs(prod), prod.file.read_text()

    assert prod.ops("database restore latest copy --yes") == 0
    assert prod.ops("database restore old other --server pg2.vendor.net --force --yes") == 0

    assert jobs.variables == [
        {"SNAPSHOT": "new", "INTO": "copy", "SERVER": "", "FORCE": ""},
        {"SNAPSHOT": "old", "INTO": "other", "SERVER": "pg2.vendor.net:5432", "FORCE": "yes"},
    ]
    assert prod.file.read_text() == file


def test_nothing_is_restored_without_consent_or_from_an_unknown_backup(
    prod: FakeProduction,
) -> None:
    Jobs(prod)
    prod.refuses("database restore latest copy --force", DECLINED, ["n"])
    prod.refuses("database restore t copy --yes", "there is no backup t")


@pytest.mark.parametrize("action", ["backup", "verify", "restore latest copy --yes"])
def test_a_failed_job_fails_the_command(prod: FakeProduction, action: str) -> None:
    jobs = Jobs(prod)
    jobs.condition = "Failed"

    assert prod.ops(f"database {action}") == 1

    assert f"jobs/database-{action.split(maxsplit=1)[0]}-now" in prod.cluster.others
