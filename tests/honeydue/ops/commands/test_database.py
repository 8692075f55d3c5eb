"""Test `ops database`, and the status of the backups with the real restic and a fake S3."""

from __future__ import annotations

import json
import os
import re
import socket
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from secrets import token_urlsafe
from types import SimpleNamespace
from typing import Any

import httpx2
import pytest
from lightkube.resources.batch_v1 import CronJob

from honeydue.advice import format_fix
from honeydue.config.models.database import DatabaseBackups
from honeydue.errors import OpsError
from honeydue.ops import cli
from honeydue.ops.vendors import backups
from honeydue.production.application.database.jobs import RESTORING, restic_variables
from honeydue.release.history.history import History
from rehearsal.cluster.processes import Supervised, listens
from rehearsal.tools import binaries, cache
from tests.support.fake_production import DECLINED, FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import resource, secure
from tests.support.fake_switch import Damaged
from tests.support.fake_workloads import BACKUPS, Jobs


class Bucket:
    """The bucket that holds the backups of `stack`."""

    def __init__(self, url: str) -> None:
        self.credentials = restic_variables(
            DatabaseBackups.model_validate(BACKUPS), "honeydue-prod"
        )
        self.credentials["RESTIC_REPOSITORY"] = f"s3:{url}/honeydue/honeydue-prod"
        settings = SimpleNamespace(
            cluster_name="honeydue", backups=DatabaseBackups.model_validate(BACKUPS)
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
        _, findings = backups.check(self.stack, jobs, History())
        return {finding.title: format_fix(finding.fix) for finding in findings}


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

    another = DatabaseBackups.model_validate(BACKUPS | {"password": token_urlsafe(32)})
    bucket.stack.settings.backups = another
    with pytest.raises(OpsError, match=r"^wrong password for .* honeydue-prod") as error:
        bucket.findings(days=30)
    assert format_fix(error.value.fix).endswith(
        "--secret --path honeydue:database.backups.password"
    )


def test_status_does_not_wait_for_an_unreachable_bucket(
    bucket: Bucket, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(backups, "TIMEOUT_SECONDS", 1)
    monkeypatch.setenv("HONEYDUE_S3", "http://127.0.0.1:1")
    with pytest.raises(OpsError, match="bucket is unreachable"):
        bucket.findings(days=30)


@pytest.mark.parametrize(
    "output",
    ["Fatal: CAUSE", '{"message_type":"exit_error","code":1,"message":"Fatal: CAUSE"}'],
    ids=["restic 0.17", "restic 0.18"],
)
def test_restics_error_is_shown_as_text_without_the_key(prod: FakeProduction, output: str) -> None:
    Jobs(prod)
    line = output.replace("CAUSE", f"The key {BACKUPS['accessKey']} is not valid")
    prod.install_tool("restic", f"echo '{line}' >&2; exit 1")
    prod.refuses("database list", "restic: Fatal: The key [secret] is not valid\n")


def test_a_backup_that_restic_skips_is_reported(
    prod: FakeProduction, capsys: pytest.CaptureFixture[str]
) -> None:
    Jobs(prod)
    skipped = 'Ignoring "dedf038ec749": failed to load snapshot dedf038e: invalid data returned'
    prod.install_tool("restic", f"echo '{skipped}' >&2; echo []")
    prod.ops("database list")
    assert "dedf038e in the bucket's folder honeydue-prod cannot be read" in prod.output

    FakeProgram(prod).up({})
    created = datetime.now(UTC).isoformat()
    job = resource("kubernetes:batch/v1:CronJob", "database-backup", created=created)
    prod.pulumi.resources.append(job)
    capsys.readouterr()
    cli.main(["status", "--json"])  # `prod.ops` would merge the two streams.
    stdout, stderr = capsys.readouterr()
    assert "findings" in json.loads(stdout)
    assert "dedf038e" in stderr


@pytest.mark.gate
def test_status_reports_an_unreadable_backup_and_one_from_the_future(
    bucket: Bucket, tmp_path: Path
) -> None:
    bucket.restic("init")
    bucket.add("database", days=0.5)
    (file,) = (tmp_path / "s3").glob("*/*/snapshots/*")
    bucket.add("database", days=-0.02)
    assert bucket.findings(days=1) == {}, "a clock may be half an hour ahead"
    bucket.add("database", days=-0.1)
    assert list(bucket.findings(days=1)) == ["the database's backups: wrong date"]

    file.write_bytes(bytes(file.stat().st_size))
    for cached in tmp_path.glob(f"*/snapshots/*/{file.name}"):
        cached.unlink()

    assert "the database's backups: unreadable" in bucket.findings(days=1)


@pytest.mark.parametrize("fault", ["unreadable", "unreadable in restic 0.20", "in the future"])
def test_if_the_newest_backup_is_in_doubt_only_an_id_restores(
    prod: FakeProduction, fault: str
) -> None:
    jobs = Jobs(prod)
    FakeProgram(prod).up({})
    now = datetime.now(UTC)
    job = resource("kubernetes:batch/v1:CronJob", "database-backup", created=now.isoformat())
    prod.pulumi.resources.append(job)
    good = {"id": "0123abcd", "paths": [backups.BACKUP], "time": now.isoformat()}
    future = good | {"id": "dedf038e", "time": (now + timedelta(hours=2)).isoformat()}
    cause = "failed to load snapshot dedf038e: invalid data returned"
    error = json.dumps({"message_type": "exit_error", "code": 1, "message": cause})
    scripts = {
        "unreadable": f"echo 'Ignoring \"dedf038ec7\": {cause}' >&2; echo '{json.dumps([good])}'",
        "unreadable in restic 0.20": f"echo '{error}' >&2; exit 1",
        "in the future": f"echo '{json.dumps([good, future])}'",
    }
    prod.install_tool("restic", scripts[fault])

    (finding,) = (found for found in prod.findings() if "dedf038e" in json.dumps(found))
    assert finding["critical"]
    prod.refuses("database restore latest copy --yes", "a backup's ID")
    assert prod.ops("database restore 0123abcd copy --yes") == 0
    assert [variables["SNAPSHOT"] for variables in jobs.variables] == ["0123abcd"]
    assert "another database" not in prod.output


def test_verify_tells_its_job_that_the_operator_reads_the_lost_rows(prod: FakeProduction) -> None:
    jobs = Jobs(prod)
    assert prod.ops("database verify") == 0
    assert (jobs.names, jobs.variables) == (["database-verify-now"], [{"ATTENDED": "yes"}])
    assert prod.output.endswith("The backup can be restored.\n")


def test_an_outage_after_the_first_request_still_counts_as_unreachable(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    Jobs(prod)
    monkeypatch.setattr(backups, "TIMEOUT_SECONDS", 1)
    retry = "Stat(<config/>) returned error, retrying after 1.1s: Stat: 503 Service Unavailable"
    prod.install_tool("restic", f"echo '{retry}' >&2; exec sleep 60")
    prod.refuses("database list", "bucket is unreachable")


def test_a_new_bucket_is_not_mistaken_for_deleted_backups(prod: FakeProduction) -> None:
    def symptoms() -> list[str]:
        return [found["symptom"] for found in prod.findings() if "database's" in found["about"]]

    Jobs(prod)
    program, now = FakeProgram(prod), datetime.now(UTC)
    program.up({})
    created = (now - timedelta(days=90)).isoformat()
    job = resource("kubernetes:batch/v1:CronJob", "database-backup", created=created)
    prod.pulumi.resources.append(job)
    snapshots = [
        {"id": "a", "paths": [path], "time": now.isoformat()}
        for path in (backups.BACKUP, backups.TEST)
    ]
    prod.install_tool("restic", f"echo '{json.dumps(snapshots)}'")
    assert symptoms() == ["missing"]

    program.up({"database.backups.bucket": "another"})
    *earlier, last = program.history.revisions
    revisions = [*earlier, last.model_copy(update={"time": now.isoformat()})]
    prod.set_history(program.history.model_copy(update={"revisions": revisions}))

    assert symptoms() == []


@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_job_that_disappears_ends_the_wait(prod: FakeProduction, is_replaced: bool) -> None:
    Jobs(prod)
    key = "jobs/database-backup-now"

    def respond(request: httpx2.Request) -> httpx2.Response:
        response = prod.cluster.respond(request)
        job = prod.cluster.others.pop(key, None)
        if job and is_replaced:
            job["metadata"]["uid"] = "of a colleague"
            prod.cluster.others[key] = job
        return response

    prod.network.kubernetes = respond
    assert prod.ops("database backup") == 1
    assert "was deleted" in prod.output


def test_a_restore_writes_the_chosen_backup_to_a_new_database_that_nothing_uses(
    prod: FakeProduction,
) -> None:
    jobs, file = Jobs(prod), prod.file.read_text()

    assert prod.ops("database restore old other --server pg2.vendor.net --force --yes") == 0

    assert jobs.variables == [
        {"SNAPSHOT": "old", "INTO": "other", "SERVER": "pg2.vendor.net:5432", "FORCE": "yes"},
    ]
    assert prod.file.read_text() == file


def test_backups_name_their_database_in_utc(prod: FakeProduction) -> None:
    Jobs(prod)
    FakeProgram(prod).up({})
    assert prod.ops("database") == 0
    assert re.search("new +2026-12-02 03:00 .* 12 GB +manual\n", prod.output)
    assert "db.vendor.net:5432/other\nold" in prod.output
    assert re.search(r"(?s)old +2026-12-01 03:00 [^\n]* unknown\n.*unknown\s+database", prod.output)
    assert max(map(len, prod.output.splitlines())) <= 80


def test_a_backup_of_another_database_names_no_revision(prod: FakeProduction) -> None:
    Jobs(prod)
    FakeProgram(prod).up({})
    tags = ["database=db.vendor.net:5432/other"]
    snapshot = {"id": "a", "paths": [backups.BACKUP], "time": "2027-01-01T00:00:00Z"}
    prod.install_tool("restic", f"echo '{json.dumps([snapshot | {'tags': tags}])}'")
    assert prod.ops("database") == 0
    assert "unknown (revision 2 used another database)" in prod.output


@pytest.mark.parametrize(
    ("id_", "hour", "revision", "listed"),
    [
        ("nightly", "01:30", "REVISION", "unknown (the history does not reach back)"),
        ("nightly", "02:30", "2", "revision 2 (aaaaaaa)"),
        ("backup3", "03:01", "2", "revision 2 (aaaaaaa)"),
        ("nightly", "03:05", "REVISION", "unknown (revision 3 was unfinished)"),
        ("nightly", "03:30", "3", "revision 3 (bbbbbbb)"),
        ("nightly", "04:30", "3", "revision 3 (bbbbbbb)"),
        ("backup6", "06:01", "REVISION", "unknown (revision 5 was unfinished)"),
        ("nightly", "06:30", "REVISION", "unknown (the history has a gap there)"),
        ("nightly", "07:30", "7", "revision 7 (eeeeeee)"),
    ],
)
def test_a_backup_names_the_revision_that_was_running(
    prod: FakeProduction, id_: str, hour: str, revision: str, listed: str
) -> None:
    """Revision N runs from N:00 to N:10. 4 fails to build, 5 to start, and 7 has a stale state."""
    Jobs(prod)
    program = FakeProgram(prod)
    program.build_errors["ccccccc"] = "the build failed"
    for commit in ("aaaaaaa", "bbbbbbb", "ccccccc", "badbad0", "ddddddd", "eeeeeee"):
        with suppress(OpsError):
            program.up({"release": commit})
    at = "2026-12-01T{:0>5}:00+00:00".format
    revisions = [
        run.model_copy(update={"time": at(f"{run.number}:00"), "ended": at(f"{run.number}:10")})
        for run in program.history.revisions[1:]
    ]
    revisions[-1] = revisions[-1].model_copy(update={"on_stale_state": True})
    prod.set_history(program.history.model_copy(update={"revisions": revisions}))
    snapshot = {"id": id_, "paths": [backups.BACKUP], "time": at(hour)}
    prod.install_tool("restic", f"echo '{json.dumps([snapshot])}'")

    assert prod.ops("database") == 0
    assert listed in prod.output
    assert prod.ops(f"database restore {id_} copy --yes") == 0
    assert prod.output.endswith(f"ops database switch copy --to {revision}\n")


@pytest.mark.parametrize(
    "server", ["", "--server DB.vendor.net", "--server direct.vendor.net:5432"]
)
def test_the_live_name_is_refused_with_a_restore_and_a_switch_that_work(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch, server: str
) -> None:
    monkeypatch.chdir(prod.folder)
    damaged = Damaged(prod)
    damaged.program.up({"database.directHost": "direct.vendor.net"})
    damaged.server.hosts = {"direct.vendor.net"}
    spec = damaged.cluster.stored(CronJob, "database-backup")["spec"]
    damaged.cluster.add(CronJob, "database-restore", spec=spec)
    snapshot = {"id": "backup3", "paths": [backups.BACKUP], "time": "2026-12-27T03:00:01Z"}
    prod.install_tool("restic", f"echo '{json.dumps([snapshot])}'")
    del damaged.server.contents["app"]

    prod.refuses(f"database restore latest app {server} --yes", "the database in use")

    assert damaged.events == []
    restore, switch = re.findall("ops (.*)", prod.output.partition("fix:")[2])
    assert prod.ops(f"{restore} --yes") == 0
    damaged.server.contents[restore.split()[-1]] = "of the backup"
    assert prod.ops(f"{switch} --yes") == 0
    assert damaged.server.contents["app"] == "of the backup"
    assert damaged.program.running() == "aaaaaaa"


@pytest.mark.parametrize("name", ["dbname=app", "postgres:///app", "a" * 64, f"{RESTORING}1"])
def test_a_name_that_would_mean_another_database_is_refused(
    prod: FakeProduction, name: str
) -> None:
    Jobs(prod)
    prod.refuses(f"database restore latest {name} --yes", "is invalid")


def test_nothing_is_restored_without_consent_or_from_an_unknown_backup(
    prod: FakeProduction,
) -> None:
    Jobs(prod)
    prod.refuses("database restore latest copy --force --server pg2", DECLINED, ["n"])
    assert "about 12 GB to pg2" in prod.output
    prod.refuses("database restore t copy --yes", "there is no backup t")


@pytest.mark.parametrize("action", ["backup", "verify", "restore latest copy --yes"])
def test_a_failed_job_fails_the_command(prod: FakeProduction, action: str) -> None:
    jobs = Jobs(prod)
    jobs.condition = "Failed"

    assert prod.ops(f"database {action}") == 1

    assert f"jobs/database-{action.split(maxsplit=1)[0]}-now" in prod.cluster.others


@pytest.mark.parametrize(
    "mistake",
    [
        {"verifySecnods": 5},
        {"database.backups.bukcet": "other"},
        {"environment.SENDER": "CHANGE_ME", "cluster.name": "other"},
    ],
)
def test_with_an_invalid_stack_file_the_deployed_settings_are_used(
    prod: FakeProduction, mistake: dict[str, Any]
) -> None:
    damaged = Damaged(prod)
    spec = damaged.cluster.stored(CronJob, "database-backup")["spec"]
    for action in ("verify", "restore"):
        damaged.cluster.add(CronJob, f"database-{action}", spec=spec)
    damaged.program.edit({"environment.DB_HOST": "pg2.vendor.net", **mistake})

    for command in ("list", "psql", "backup", "verify", "restore latest copy --yes"):
        assert prod.ops(f"database {command}") == 0, prod.output
        assert prod.output.count("settings of revision 3") == 1
        assert next(iter(mistake)) in prod.output
        assert "pg2" not in prod.output


def test_a_new_password_in_a_valid_stack_file_works_before_it_is_deployed(
    prod: FakeProduction,
) -> None:
    damaged = Damaged(prod)
    damaged.server.password = "a-rotated-password"
    damaged.program.edit({"secrets.POSTGRES_PASSWORD": secure("a-rotated-password")})
    assert prod.ops("database psql") == 0
    assert "warning" not in prod.output
