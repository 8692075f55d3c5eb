"""Database backups in a full rehearsal. test_lifecycle.py covers restoring one."""

from __future__ import annotations

import re

import pytest

from rehearsal import images
from rehearsal.database import NAME, Postgres
from rehearsal.home import Home
from tests.support.operator import OPS, Operator

pytestmark = [pytest.mark.cluster, pytest.mark.long]
DATABASE = (*OPS, "database")


def test_the_backup_before_a_migration_has_the_new_password(operator: Operator) -> None:
    server, rules = (
        Postgres(operator.home / "database"),
        operator.home / "database/data/pg_hba.conf",
    )
    operator.must(*DATABASE, "backup")
    server.admin(f"ALTER ROLE {NAME} PASSWORD 'changed-this-morning'")
    rules.write_text("local all postgres trust\nlocal all all scram-sha-256\n")
    server.admin("SELECT pg_reload_conf()")
    setting = ("--secret", "--path", "honeydue:secrets.POSTGRES_PASSWORD")
    operator.must("pulumi", "config", "set", *setting, typed="changed-this-morning")
    (operator.home / "app/migration.sql").touch()
    images.commit(Home(operator.home), "A migration")
    result = operator.run(*OPS, "deploy", "--yes")
    rules.write_text("local all all trust\n")
    server.admin("SELECT pg_reload_conf()")
    assert result.code == 0, result.text
    assert "database: store" in result.out
    assert re.search(r"ago .* before \w{7}\n.* manual", operator.must(*DATABASE))


def test_one_backup_runs_at_a_time(operator: Operator) -> None:
    kubectl = ("kubectl", "-n", "honeydue")
    for name in ("first", "second"):
        operator.must(*kubectl, "create", "job", name, "--from=cronjob/database-backup")
    assert "stored" in operator.must(*DATABASE, "backup")
    operator.must(
        *kubectl, "wait", "job", "first", "second", "--for=condition=Complete", "--timeout=5m"
    )
    assert "exceeded quota" in operator.must(*kubectl, "get", "events")
