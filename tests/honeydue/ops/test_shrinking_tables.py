"""The warning about lost rows prints the command that lists a table as one that may shrink."""

from __future__ import annotations

import re
import shlex

import httpx2

from tests.honeydue.ops.status import faults
from tests.support.fake_production import FakeProduction
from tests.support.fake_workloads import Jobs

SETTING = "honeydue:database.backups.mayShrink"


def list_edits(text: str) -> list[list[str]]:
    """Return the key and the value of each `pulumi config set` in the advice about shrinking."""
    edits = []
    for line in re.findall("from week to week.*?: (.*)", text):
        *commands, deploy = map(shlex.split, line.split(" && "))
        assert deploy == ["ops", "deploy", "--settings-only"]
        edits += [command[-2:] for command in commands]
    return edits


def read_fix(prod: FakeProduction) -> str:
    (fix,) = (found["fix"] for found in prod.findings() if found["symptom"] == "lost rows")
    return str(fix)


def test_status_adds_each_shrunken_table_to_the_list_once(prod: FakeProduction) -> None:
    tables = ("codes", "password_reset_tokens", 'auth."Login Code"', "codes", "sessions")
    lost = [f"{table} has 11 rows and had 24" for table in tables]
    faults.backups(lost=" ".join(["old is gone", *lost]))(prod)
    prod.edit({SETTING: ["sessions"]})

    edits = list_edits(read_fix(prod))

    added = ("codes", "password_reset_tokens", "auth.Login Code")
    assert edits == [[f"{SETTING}[{index}]", name] for index, name in enumerate(added, start=1)]
    prod.edit({SETTING: ["sessions", *added]})
    assert prod.ops("deploy --settings-only --dry-run") == 0
    assert "warning" not in prod.output
    assert list_edits(read_fix(prod)) == []


def test_a_table_that_is_gone_cannot_be_listed(prod: FakeProduction) -> None:
    faults.backups(lost="old is gone")(prod)
    assert "mayShrink" not in read_fix(prod)


def test_verify_prints_the_command_because_the_alert_cannot(prod: FakeProduction) -> None:
    Jobs(prod)
    respond = prod.network.kubernetes

    def with_a_log(request: httpx2.Request) -> httpx2.Response:
        if request.url.path.endswith("/log"):
            log = "restored 2 tables with 12 rows\ncodes has 11 rows, and had 24\n"
            return httpx2.Response(200, text=log)
        for pod in prod.cluster.pods:
            ended = {"name": "test", "state": {"terminated": {"exitCode": 0}}}
            image = {"image": "postgres", "imageID": "", "ready": False, "restartCount": 0}
            pod["status"]["containerStatuses"] = [ended | image]
        return respond(request)

    prod.network.kubernetes = with_a_log

    assert prod.ops("database verify") == 0

    assert list_edits(prod.output) == [[f"{SETTING}[0]", "codes"]]
