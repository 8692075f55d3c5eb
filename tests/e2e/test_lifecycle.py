"""The basic lifecycle: a deploy, a rollback, a failed deploy and a database restore."""

from __future__ import annotations

import json
import re
import shlex
from datetime import datetime

import pytest

from rehearsal.database import NAME, Postgres
from tests.support.actions import SET
from tests.support.operator import OPS, Operator
from tests.support.user import User

pytestmark = pytest.mark.cluster

DATABASE = (*OPS, "database")


def seconds_between_the_new_pods(operator: Operator) -> float:
    """Return the seconds between the creation of the first and the last new api pod.

    In a rolling update, each pod must be ready for five seconds before the next one is created.
    """
    words = ("get", "pods", "-l", "app.kubernetes.io/name=api", "--output=json")
    pods = json.loads(operator.must("kubectl", "-n", "honeydue", *words))["items"]
    times = sorted(datetime.fromisoformat(pod["metadata"]["creationTimestamp"]) for pod in pods)
    return (times[-1] - times[-3]).total_seconds()


def test_a_deploy_applies_code_and_settings_and_a_rollback_reverts_both(
    operator: Operator, user: User
) -> None:
    git = ("git", "-C", str(operator.home / "app"), "-c", "user.name=a", "-c", "user.email=a@b.c")
    operator.must(*git, "commit", "--quiet", "--allow-empty", "--message=second")
    second = operator.must(*git, "rev-parse", "--short=7", "HEAD").strip()
    user.soon(lambda: user.statuses() == {200})
    before = operator.settings()
    operator.must(*SET, "honeydue:environment.EMAIL_PORT", "2525")
    operator.must(*OPS, "deploy", second, "--yes")
    assert operator.settings()["honeydue:release"] == second
    assert operator.changes() == {}
    operator.must(*OPS, "rollback", "--yes")
    assert seconds_between_the_new_pods(operator) < 5, "they start at once"
    assert operator.settings()["honeydue:release"] == before["honeydue:release"]
    assert operator.settings()["honeydue:environment"] == before["honeydue:environment"]
    assert operator.changes() == {}


def test_a_service_that_crashes_is_rolled_back_and_the_file_keeps_its_edits(
    operator: Operator,
) -> None:
    before = operator.settings()
    operator.must(*SET, "honeydue:environment.EMAIL_PORT", "2525")
    operator.behave("api", "crashes")
    result = operator.run(*OPS, "deploy", "--yes")
    operator.behave("api", "ok")
    print(result.text)
    assert result.code == 3
    assert len(result.text.splitlines()) <= 36, "it fits on a screen"
    assert "| panic: this commit crashes" in result.text
    assert f"({before['honeydue:release']}), the same release" in result.out.splitlines()[-1]
    assert operator.settings()["honeydue:environment"]["EMAIL_PORT"] == 2525
    operator.must("pulumi", "config", "rm", "--path", "honeydue:environment.EMAIL_PORT")
    assert operator.changes() == {}


@pytest.mark.gate
def test_restore_brings_deleted_data_back_as_a_new_database(operator: Operator) -> None:
    server = Postgres(operator.home / "database")
    server.query("CREATE TABLE people AS SELECT generate_series(1, 1000) AS n")
    assert "stored" in operator.must(*DATABASE, "backup")
    operator.kill_at("fetch", *DATABASE, "verify")
    assert "restored 1 tables with 1000 rows" in operator.must(*DATABASE, "verify")
    assert re.search("backups +backup .* ago, restore test .* ago", operator.must(*OPS, "status"))
    server.query("DELETE FROM people")
    restore = (*DATABASE, "restore", "latest", "honeydue_2", "--yes")
    change, deploy = map(shlex.split, re.findall("pulumi .*", operator.must(*restore)))
    assert server.query("SELECT count(*) FROM people", database="honeydue_2") == "1000"
    assert server.query("SELECT count(*) FROM people") == "0", "the live database is unchanged"
    refused = operator.run(*restore)
    assert "already exists" in refused.err
    assert "fix: choose another name" in refused.err
    assert deploy == ["pulumi", "up"]
    operator.must(*change)
    operator.up()
    assert operator.settings()["honeydue:environment"]["POSTGRES_DB"] == "honeydue_2"
    operator.must(*change[:-1], NAME)
    operator.up()
    assert operator.changes() == {}
