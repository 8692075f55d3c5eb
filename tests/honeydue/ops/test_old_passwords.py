"""After POSTGRES_PASSWORD is rotated, the summary and status name each secret with the old one."""

from __future__ import annotations

import re

import pytest

from honeydue.release.report.summary import render, summarize
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import secure
from tests.support.fake_workloads import DATABASE_PASSWORD as OLD
from tests.support.fake_workloads import add_database
from tests.support.piping import pipe

NEW = "the+rotated/password"
DEPLOY = "deploy --settings-only --no-verify --yes"
POOLED = {"environment.DB_HOST": "pool.vendor.net", "database.directHost": "db.vendor.net:6000"}


def deploy_with(prod: FakeProduction, key: str, text: str, **more: object) -> FakeProgram:
    program = FakeProgram(prod)
    add_database(prod)
    if "dbname=identity" in text or "/other" in text:
        more[f"database.others.{key}"] = False
    program.up({f"secrets.{key}": secure(text), **more})
    return program


def reported(prod: FakeProduction) -> list[str]:
    return [found["about"] for found in prod.findings() if found["symptom"] == "wrong password"]


@pytest.mark.parametrize(
    ("key", "text", "more"),
    [
        ("LOGIN_DSN", f"postgres://app:{OLD}@DB.vendor.net/app", {}),
        ("LOGIN_DSN", f"host=db.vendor.net dbname=identity user=app password={OLD}", {}),
        ("api-DSN", f"postgresql+asyncpg://app:{OLD}@db.vendor.net:5432/app?ssl=true", {}),
        ("LOGIN_DSN", f"postgres://app:{OLD}@pool.vendor.net/app", POOLED),
        ("LOGIN_DSN", f"postgres://app:{OLD}@db.vendor.net:6000/app", POOLED),
        ("LOGIN_DSN", f"postgres://app:{OLD}@db-pooler.vendor.net/other", {}),
        ("LOGIN_FILE", f"log: info\ndsn: postgres://app:{OLD}@db.vendor.net/app\n", {}),
        ("api-POSTGRES_PASSWORD", OLD, {"services.api.secrets": "all"}),
    ],
    ids=["URL", "keywords", "own", "pooler", "direct", "Neon's pooler", "file", "own password"],
)
def test_a_secret_with_the_old_password_is_named_and_refuses_nothing(
    prod: FakeProduction, key: str, text: str, more: dict[str, object]
) -> None:
    program = deploy_with(prod, key, text, **more)
    program.edit({"secrets.POSTGRES_PASSWORD": secure("the-rotated-password")})
    summary = render(summarize(program.plan_of_the_file()))
    assert f"warning    honeydue:secrets.{key} has another password" in summary
    (fix,) = re.findall(r"present password: ops (.*?)(?: < FILE)?$", summary, re.MULTILINE)
    assert OLD not in summary

    assert prod.ops(DEPLOY) == 0

    assert f"{key} has another password" in prod.output.partition("but needs attention")[2]
    assert reported(prod) == [f"the secret {key}"]
    assert not prod.plaintext(OLD, "the-rotated-password")

    assert pipe(prod, fix, text.replace(OLD, "the-rotated-password").encode()) == 0
    assert prod.ops(DEPLOY) == 0
    assert "another password" not in prod.output
    assert reported(prod) == []


@pytest.mark.parametrize(
    "text",
    [
        "postgres://app:the%2Brotated%2Fpassword@db.vendor.net/app",
        f"postgres://db.vendor.net/app?user=app&password={NEW}",
        "postgres://app@db.vendor.net/app",
        "postgres://app:${DB_PASSWORD}@db.vendor.net/app",
        "postgres://app:$(POSTGRES_PASSWORD)@db.vendor.net/app",
        "host=db.vendor.net dbname=app user=app password=$PGPASSWORD",
        "postgres://app:{{.Password}}@db.vendor.net/app",
        f"postgres://reader:{OLD}@db.vendor.net/app",
        f"postgres://app:{OLD}@db.partner.net/other",
        f"postgres://app:{OLD}@db.vendor.net:5433/other",
    ],
)
def test_a_secret_without_the_users_old_password_is_not_named(
    prod: FakeProduction, text: str
) -> None:
    program = deploy_with(prod, "LOGIN_DSN", text)
    program.edit({"secrets.POSTGRES_PASSWORD": secure(NEW)})
    assert "LOGIN_DSN" not in render(summarize(program.plan_of_the_file()))
    assert prod.ops(DEPLOY) == 0
    assert "LOGIN_DSN" not in prod.output
    assert reported(prod) == []


def test_a_services_own_password_for_its_own_user_is_not_named(prod: FakeProduction) -> None:
    own = {"services.api.secrets": "all", "services.api.environment.POSTGRES_USER": "reader"}
    deploy_with(prod, "api-POSTGRES_PASSWORD", NEW, **own)
    assert reported(prod) == []
