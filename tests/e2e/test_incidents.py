"""Incidents in which two things go wrong, on the official Kubernetes provider.

Each test runs the printed advice literally.
"""

from __future__ import annotations

import base64
import json
import re

import pytest

from rehearsal.database import Postgres
from rehearsal.home import Home
from tests.e2e.setups import (
    one_node_with_a_migration,
)
from tests.support.actions import (
    DEPLOY,
    KUBECTL,
    ROLLBACK,
    SET,
    UP,
    available,
    change,
    migrations,
    objects,
    output_of,
    paste,
    set_commit,
    templates,
)
from tests.support.operator import OPS, Operator
from tests.support.releases import PASSWORD, USERS
from tests.support.user import User, repeating

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.production(setup=one_node_with_a_migration),
]


@pytest.mark.long
def test_a_stopped_worker_stays_stopped_until_the_operator_repairs_it(operator: Operator) -> None:
    operator.must(*KUBECTL, "scale", "deploy/worker", "--replicas=0")
    operator.must(*SET, "honeydue:operator.sshCidrs[0]", "198.51.100.7/32")
    for options in (["--target=**:Firewall::**"], []):
        assert "worker has drifted" in output_of(operator, *UP, *options)
        assert objects(operator, "deployments")["worker"]["spec"]["replicas"] == 0
    operator.must(*SET, "honeydue:environment.EMAIL_PORT", "2525")
    assert "DANGER: a manual change to worker" in output_of(operator, *DEPLOY, code=1)
    operator.must("pulumi", "config", "rm", "--path", "honeydue:environment.EMAIL_PORT")
    paste(operator, "fix +(ops .*)", output_of(operator, *OPS, "status", code=1))
    assert available(operator, "worker") == 1
    _, targeted, infrastructure, repair = operator.revisions()
    assert targeted["changed"] == infrastructure["changed"] == ["operator.sshCidrs"]
    assert (repair["action"], repair["reverted"]) == ("repair", ["worker"])


@pytest.mark.long
def test_a_rolled_back_commit_does_not_return_with_the_next_setting(operator: Operator) -> None:
    good = operator.settings()["honeydue:release"]
    operator.behave("admin", "ok", "1")
    output_of(operator, *DEPLOY)
    assert operator.changes() == {}
    output_of(operator, *ROLLBACK)
    operator.must(*SET, "honeydue:database.directHost", "direct.honeydue.test")
    paste(operator, "only the settings: (.*)", output_of(operator, *DEPLOY, code=1))
    bad, _, settings = operator.revisions()[-3:]
    assert bad["status"] == "rolled-back"
    assert (settings["commit"], settings["changed"]) == (good, ["database.directHost"])


@pytest.mark.gate
def test_a_restore_to_another_server_recovers_the_data_and_switches_backups_and_the_migration(
    operator: Operator,
) -> None:
    server, database = Postgres(operator.home / "database"), (*OPS, "database")
    server.query("CREATE TABLE people AS SELECT generate_series(1, 1000) AS n")
    operator.must(*SET, "honeydue:database.directHost", "direct.honeydue.test")
    assert "stored" in operator.must(*database, "backup")
    operator.kill_at("fetch", *database, "verify")
    assert "restored 1 tables with 1000 rows" in operator.must(*database, "verify")
    assert re.search("backups +backup .* ago, restore test .* ago", operator.must(*OPS, "status"))
    server.query("DELETE FROM people")

    restore = (*database, "restore", "latest", "restored", "--server", "pg2.honeydue.test", "--yes")
    advice = output_of(operator, *restore)
    assert server.query("SELECT count(*) FROM people", database="restored") == "1000"
    assert server.query("SELECT count(*) FROM people") == "0", "the live database is unchanged"
    assert re.search("(?s)already exists.*fix: choose another name", operator.run(*restore).err)

    earlier = migrations(operator)
    operator.must(*KUBECTL, "exec", "deploy/redis", "--", "redis-cli", "SET", "session", "7")
    switch = paste(operator, r"(?m)^  ((?:pulumi|ops|kubectl) .*)", advice)
    assert "preDeploy of api will run" in switch
    assert migrations(operator) - earlier
    assert operator.settings()["honeydue:environment"]["POSTGRES_DB"] == "restored"
    login = objects(operator, "secrets")["database-login"]["data"]
    assert base64.b64decode(login["PGHOST"]) == b"pg2.honeydue.test"
    assert operator.must(*KUBECTL, "exec", "deploy/redis", "--", "redis-cli", "DBSIZE") == "0\n"


@pytest.mark.long
def test_a_rollback_keeps_the_secret_and_the_database_of_a_half_finished_deploy(
    operator: Operator,
) -> None:
    Postgres(operator.home / "database").create_database("repaired")
    operator.must(*SET, "honeydue:environment.POSTGRES_DB", "repaired")
    operator.must(*SET, "--secret", "honeydue:secrets.B2_APP_KEY", typed="a-rotated-secret")
    set_commit(operator, "worker", "crashes")
    output_of(operator, *UP, code=1)
    api = templates(operator)["api"]
    refusal = output_of(operator, *ROLLBACK, code=1)
    assert "secrets.B2_APP_KEY will return to an earlier value" in refusal
    assert "the database will change" in refusal
    paste(operator, "ops rollback .*--code-only.*", refusal)
    assert templates(operator)["api"] == api
    assert available(operator, "worker") == 1
    assert re.search(
        r"(?s)rollback +deployed.*deploy +failed", output_of(operator, *OPS, "releases")
    )


@pytest.mark.long
def test_after_a_migration_a_failed_rollback_restores_the_worker_and_offers_the_backup(
    operator: Operator,
) -> None:
    image = templates(operator)["api"]["spec"]["containers"][0]["image"]
    operator.behave("worker", "crashes")
    set_commit(operator, "api", "ok", "2")
    output_of(operator, *UP, code=1)
    backup = operator.revisions()[-1]["backup"]
    old_api = Home(operator.home).clouds / "images" / f"{image.partition('@')[2]}.failure"
    old_api.write_text("rehearsal: crashes")  # It cannot start on the new schema.
    failure = output_of(operator, *ROLLBACK, code=4)
    assert f"ran a migration, which will not be reverted. Backup {backup}" in failure
    assert available(operator, "worker") == 1
    status = output_of(operator, *OPS, "status", code=1)
    assert f"ops database restore {backup}" in status
    assert not re.search("fix:? +ops", failure + status), "it is the operator's decision"
    switch = paste(operator, f"ops database restore {backup} .*", failure)
    old_api.unlink()
    paste(operator, r"(?m)^  (pulumi .*)", switch)
    assert templates(operator)["api"]["spec"]["containers"][0]["image"] == image


@pytest.mark.long
def test_a_route_that_was_closed_manually_stays_closed_until_it_has_its_password(
    operator: Operator,
) -> None:
    def statuses_during(*command: str) -> set[int]:
        user.soon(lambda: user.statuses(host=host) == {404})
        seen: set[int] = set()
        with repeating(lambda: seen.update(user.statuses(1, host)), pause=0.2):
            output_of(operator, *command)
        return seen | user.statuses(1, host)

    user, host = User(operator), "admin.honeydue.test"
    (route,) = (name for name, item in objects(operator, "ingresses").items() if host in str(item))
    operator.must(*KUBECTL, "delete", "ingress", route)
    operator.must(*SET, "--secret", "honeydue:secrets.USERS", typed=USERS)
    change(operator, {"admin": {"middlewares": PASSWORD}})
    assert statuses_during(*UP) == {404, 401}

    (middleware,) = (name for name in objects(operator, "middlewares") if "basicauth" in name)
    operator.must(*KUBECTL, "delete", "ingress", route)
    operator.must(*KUBECTL, "delete", "deploy/worker")
    no_password = json.dumps({"spec": {"basicAuth": {"secret": "missing"}}})
    operator.must(*KUBECTL, "patch", "middleware", middleware, "--type=merge", "-p", no_password)
    assert statuses_during(*OPS, "repair", "--yes") == {404, 401}
    assert "warning" not in output_of(operator, "pulumi", "preview", "--expect-no-changes")
