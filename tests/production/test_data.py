"""The users' data is lost and comes back; a release is tried on some people."""

from __future__ import annotations

import re
import shlex

import pytest

from rehearsal.database import NAME, Server
from tests.production.operator import OPS, Operator

pytestmark = [pytest.mark.cluster, pytest.mark.long]
DATABASE = (*OPS, "database")


def test_deleted_data_comes_back_beside_the_living_database(operator: Operator) -> None:
    server = Server(operator.home / "database")
    server.ask("CREATE TABLE people AS SELECT generate_series(1, 1000) AS n")
    assert "stored" in operator.must(*DATABASE, "backup")
    operator.kill_at("fetch", *DATABASE, "verify")
    assert "restored 1 tables with 1000 rows" in operator.must(*DATABASE, "verify")
    assert re.search("database +backup .* ago, verify .* ago", operator.must(*OPS, "status"))
    server.ask("DELETE FROM people")
    restore = (*DATABASE, "restore", "latest", "honeydue_2", "--yes")
    change, deploy = map(shlex.split, operator.must(*restore).splitlines()[-2:])
    assert server.ask("SELECT count(*) FROM people", database="honeydue_2") == "1000"
    assert server.ask("SELECT count(*) FROM people") == "0", "the living one is as it was"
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
