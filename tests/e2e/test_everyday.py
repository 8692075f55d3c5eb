"""Runs every example in docs/book/11-everyday-tasks.md, and tests the commands that it uses."""

from __future__ import annotations

import base64
import json
import os
import re
import shlex
import signal
import subprocess
from pathlib import Path
from typing import Any, Final

import pytest
import yaml

from rehearsal import images
from rehearsal.database import NAME, Postgres
from rehearsal.home import REPOSITORY, Home
from tests.e2e.setups import one_large_node
from tests.support.actions import (
    DEPLOY,
    KUBECTL,
    PSQL,
    ROLLBACK,
    SERVICES,
    SET,
    change,
    commit_web,
    objects,
    output_of,
    runs,
    set_secret,
    templates,
)
from tests.support.operator import OPS, STACK_FILE, Operator
from tests.support.user import User

pytestmark = [pytest.mark.cluster, pytest.mark.long, pytest.mark.production(setup=one_large_node)]

PAGE: Final = (REPOSITORY / "docs/book/11-everyday-tasks.md").read_text()
LINES: Final = re.findall(r"(?m)^\| .* \| `(.*)` \|$", PAGE.partition("## Not offered")[0])
SERVICE_LINES: Final = [line for line in LINES if re.match(r"\w+: ", line)]
USERS: Final = "anna:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="  # Her password is "secret".
ANNA: Final = {"Authorization": f"Basic {base64.b64encode(b'anna:secret').decode()}"}
API, ADMIN = "api.honeydue.test", "admin.honeydue.test"


def test_logs_follow_through_a_rollout(operator: Operator) -> None:
    before = objects(operator, "pods")
    with operator.terminal(*OPS, "logs", "admin", "-f") as terminal:
        text = terminal.wait_for("writes no log")
        operator.must(*OPS, "restart", "admin")
        assert objects(operator, "pods").keys() - before.keys()
        for pod in objects(operator, "pods").keys() - before.keys():
            text += "" if pod in text else terminal.wait_for(pod)
            assert text.count(pod) == 1
        os.killpg(terminal.process.pid, signal.SIGINT)
        assert terminal.process.wait() == 130


def test_a_one_off_pod_survives_a_deploy_and_a_drain_and_stops_on_ctrl_c(
    operator: Operator, user: User
) -> None:
    command = (*PSQL, "--", "-c", "SELECT 'begun'", "-c", "SELECT pg_sleep(3000)")
    streams: Any = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(
        command, cwd=operator.checkout, env=operator.rehearsal_environment(), **streams
    ) as process:
        try:
            assert any("begun" in line for line in process.stdout or ())
            operator.behave("admin", "ok", "63")
            output_of(operator, *DEPLOY)
            pod = runs(operator)[0]
            assert f"in progress  the pod {pod}" in re.sub(
                "  +", "  ", output_of(operator, *OPS, "status")
            )
            eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
            path = f"/api/v1/namespaces/honeydue/pods/{pod}/eviction"
            refusal = operator.run(
                "kubectl", "create", "--raw", path, "-f-", typed=json.dumps(eviction)
            )
            assert "disruption budget" in refusal.err
            assert process.poll() is None
        finally:
            process.send_signal(signal.SIGINT)
        assert process.wait() == 130
    user.soon(lambda: not runs(operator))
    output_of(operator, *ROLLBACK)


@pytest.mark.parametrize(
    ("middleware", "cause"),
    [
        ({"headers": {"stsSecond": 1}}, 'unknown field "headers.stsSecond"'),
        ({"rateLimit": {"average": "many"}}, "must be of type integer"),
        ({"redirectRegex": {"regex": "(", "replacement": "/"}}, "missing closing )"),
        ({"chain": {"middlewares": [{"name": "nowhere"}]}}, "does not exist"),
    ],
)
def test_an_invalid_middleware_changes_no_service_or_route(
    operator: Operator, user: User, middleware: dict[str, Any], cause: str
) -> None:
    def production() -> object:
        return templates(operator), [*objects(operator, "ingresses")]

    file = operator.checkout / STACK_FILE
    settings, before = file.read_text(), production()
    change(operator, {"api": {"middlewares": [middleware], "environment": {"TRIAL": "on"}}})
    with user.requesting_continuously() as responses:
        text = output_of(operator, *DEPLOY, operator.settings()["honeydue:release"], code=1)
    assert "Traefik rejected honeydue:services.api.middlewares[0]" in text
    assert cause in text
    assert "Traceback" not in text
    assert production() == before
    assert {status for _, status in responses} == {200}
    assert not objects(operator, "ingressroutes")
    file.write_text(settings)
    operator.up()


def test_every_command_of_everyday_tasks_works(operator: Operator, tmp_path: Path) -> None:
    """Run the commands outside the repository wherever the page allows it."""
    (tmp_path / "fix.sql").write_text("SELECT 'fixed';")
    ops = f'ops() {{ PYTHONPATH={operator.checkout} {shlex.join(OPS)} "$@"; }}'
    operator.behave("admin", "ok", "11")  # a commit to deploy and roll back
    kubeconfig = tmp_path / ".kube/honeydue-rehearsal.yaml"
    for line in (line for line in LINES if line not in SERVICE_LINES):
        folder = tmp_path if line.startswith("ops") else operator.checkout
        typed = re.sub("^(ops deploy( --settings-only)?|ops rollback)$", r"\1 --yes", line)
        typed = re.sub("^make", f"HOME={tmp_path} make -o .venv/.set-up", typed)
        if line.endswith(" -f"):
            with operator.terminal(*OPS, *line.split()[1:]) as terminal:
                terminal.wait_for("api-")
            continue
        secret = "a-new-password" * ("--secret" in line)
        print(
            f"$ {line}\n{operator.must('bash', '-c', f'{ops}; cd {folder}; {typed}', typed=secret)}"
        )
    operator.must("kubectl", f"--kubeconfig={kubeconfig}", "get", "nodes")
    assert operator.changes() == {}


def merged(old: Any, new: Any) -> Any:
    if not isinstance(old, dict):
        return new
    both = {key: merged(old.get(key), new[key]) for key in new}
    if "middlewares" in new:
        both["middlewares"] = old.get("middlewares", []) + new["middlewares"]
    return old | both


def test_every_config_example_of_everyday_tasks_works(operator: Operator, user: User) -> None:
    file = operator.checkout / STACK_FILE
    settings = file.read_text()
    operator.behave("admin", "ok", "12")  # Another test may have rolled back the last commit.
    commit_web(operator, "first")
    for name, value in (("SMS_KEY", "a-key"), ("NPM_TOKEN", "a-token"), ("ADMIN_USERS", USERS)):
        set_secret(operator, name, value)
    for line in SERVICE_LINES:
        service = yaml.safe_load(line.replace("…", "1f" * 32))
        operator.edit(SERVICES, lambda services, service=service: merged(services, service))
    with user.requesting_continuously() as responses:
        output_of(operator, *DEPLOY)
    assert {status for when, status in responses if API in when} == {200}
    assert {status for when, status in responses if ADMIN in when} == {200, 401}
    assert templates(operator).keys() >= {"pdf", "web"}
    assert "401 after" in output_of(operator, *OPS, "status")
    assert operator.changes() == {}

    assert user.statuses(6, ADMIN) == {401}
    assert user.request(ADMIN, **ANNA).status_code == 200
    assert (
        user.request("www.honeydue.test", path="/a").headers["Location"]
        == "https://honeydue.test/a"
    )
    # A forged X-Forwarded-For header must not bypass the rate limit.
    statuses = [
        user.request(API, "POST", "/api/auth/login", **{"X-Forwarded-For": f"192.0.2.{number}"})
        for number in range(30)
    ]
    assert [statuses[0].status_code, statuses[-1].status_code] == [200, 429]
    for response in (statuses[0], user.request(API)):
        assert response.status_code == 200
        assert response.headers["Strict-Transport-Security"] == "max-age=31536000"

    commit_web(operator, "second")
    output_of(operator, *DEPLOY, "--service", "web")
    output_of(operator, *ROLLBACK)
    change(operator, {"admin": {"middlewares": []}})
    assert "will lose its password" in output_of(operator, *DEPLOY, code=1)
    output_of(operator, *DEPLOY, "--allow-danger")
    user.soon(lambda: user.statuses(6, ADMIN) == {200})
    output_of(operator, *ROLLBACK)
    user.soon(lambda: user.statuses(6, ADMIN) == {401})
    file.write_text(settings)
    operator.up()
    assert [[*one["spec"]] for one in objects(operator, "middlewares").values()] == [["retry"]]


def test_a_new_token_overwrites_a_manually_edited_secret(operator: Operator) -> None:
    create = (
        "create secret docker-registry gitea-credentials --docker-username=a --docker-password=b"
    )
    manual = f"kubectl -n honeydue {create} --dry-run=client -o yaml | kubectl apply -f -"
    operator.must("sh", "-c", manual)
    operator.must(*SET, "--secret", "docker:registryAuth[0].password", typed="a-newer-token")
    operator.up()
    operator.must("pulumi", "preview", "--refresh", "--expect-no-changes")


def test_the_backup_before_a_migration_has_the_new_password(operator: Operator) -> None:
    server, rules = (
        Postgres(operator.home / "database"),
        operator.home / "database/data/pg_hba.conf",
    )
    operator.must(*OPS, "database", "backup")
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
    assert re.search(
        r"ago .* before revision \d+ \(\w{7}\)\n.* manual", operator.must(*OPS, "database")
    )


def test_one_backup_runs_at_a_time(operator: Operator) -> None:
    for name in ("first", "second"):
        operator.must(*KUBECTL, "create", "job", name, "--from=cronjob/database-backup")
    assert "stored" in operator.must(*OPS, "database", "backup")
    operator.must(
        *KUBECTL, "wait", "job", "first", "second", "--for=condition=Complete", "--timeout=5m"
    )
    assert "exceeded quota" in operator.must(*KUBECTL, "get", "events")
