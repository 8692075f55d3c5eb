"""Test the settings that only the operator's own resources read, such as `mail:server`."""

from __future__ import annotations

import pytest

from honeydue.advice import format_fix
from honeydue.config.loading import namespaces
from tests.support import sample


@pytest.mark.parametrize("key", ["mail:server", "aws:region", "honeydue-mail:server"])
def test_they_are_accepted_and_not_stored(key: str) -> None:
    assert sample.settings(sample.config(key, "value")).config == sample.settings().config


@pytest.mark.parametrize(
    "key",
    [
        "server",
        "honeydew:stopped",
        "honeyDue:stopped",
        "secrets:KEY",
        "hcloud:token",
        "docker:host",
    ],
)
def test_a_misplaced_setting_is_still_refused(key: str) -> None:
    (problem,) = sample.problems(sample.config(key, "value"))
    assert key in problem.setting


def slips(key: str, given: object) -> list[str]:
    """Return the fix for each key that was meant for one of our settings."""
    errors = namespaces.find_errors("prod", {key: given}, sample.SERVICES)
    return [format_fix(error.fix) for error in errors]


ENCRYPTED = {"secure": "v1:abc"}
SET, GET = "pulumi config set -s prod", "pulumi config get -s prod"


@pytest.mark.parametrize(
    ("key", "given", "command"),
    [
        ("database:directHost", "a.net", f"{SET} --path honeydue:database.directHost a.net"),
        ("Database:directhost", "a.net", f"{SET} --path honeydue:database.directHost a.net"),
        ("database:backups.disk", "9Gi", f"{SET} --path honeydue:database.backups.disk 9Gi"),
        ("prod:stopped", "true", f"{SET} honeydue:stopped true"),
        ("infra:verifySeconds", "9", f"{SET} honeydue:verifySeconds 9"),
        ("api:replicas", "5", f"{SET} --path honeydue:services.api.replicas 5"),
        ("env:GREETING", "it's $5", "ops config set 'GREETING=it'\"'\"'s $5'"),
        ("env:KEY", ENCRYPTED, f"{GET} env:KEY | ops config set --secret KEY"),
        ("env:API_TOKEN", "planted", f"{GET} env:API_TOKEN | ops config set --secret API_TOKEN"),
        ("secret:KEY", "planted", f"{GET} secret:KEY | ops config set --secret KEY"),
        (
            "alerts:dnsToken",
            "planted",
            f"{GET} alerts:dnsToken | {SET} --secret --path honeydue:alerts.dnsToken",
        ),
    ],
)
def test_a_slip_in_the_namespace_gets_the_command_that_moves_the_value(
    key: str, given: object, command: str
) -> None:
    (fix,) = slips(key, given)
    assert fix.splitlines()[0] == f"{command} && pulumi config rm -s prod {key}"
    assert "planted" not in fix


@pytest.mark.parametrize(
    ("key", "meant"),
    [("database:backups", "honeydue:database.backups"), ("prod:dns", "honeydue:dns")],
)
def test_a_section_is_moved_in_the_file(key: str, meant: str) -> None:
    (fix,) = slips(key, {"name": "planted"})
    assert f"move it to {meant} in Pulumi.prod.yaml" in fix


@pytest.mark.parametrize(
    "key",
    ["dns:spf", "mail:server", "sentry:environment", "github:app", "release:notes", "api:docs"],
)
def test_any_other_key_is_the_operators(key: str) -> None:
    assert not slips(key, "value")
