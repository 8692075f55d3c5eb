"""Test that each rule which knows a secret by its name also applies to a service's own."""

from __future__ import annotations

import pytest

from honeydue.advice import format_fix
from honeydue.config.loading.secrecy import classify_secrecy
from tests.support import sample
from tests.support.sample import APNS_KEY, EVERYTHING, FOREIGN, GONE, both, config, with_service

WITH_ID = with_service("id", image=FOREIGN)


def secrets(**values: object) -> sample.Change:
    """Set secrets. `api__KEY` stands for `api-KEY`."""
    return both(*(config(f"secrets.{key.replace('__', '-')}", values[key]) for key in values))


def fix_of(*changes: sample.Change) -> str:
    (problem,) = sample.problems(*changes)
    return format_fix(problem.fix)


@pytest.mark.parametrize("text", ["-----BEGIN PRIVATE KEY-----", APNS_KEY[:-30], "AuthKey.p8"])
def test_a_push_key_must_be_whole(text: str) -> None:
    fix = fix_of(secrets(worker__APNS_AUTH_KEY=text))
    assert fix == "ops config set --secret APNS_AUTH_KEY --service worker < AuthKey_ID.p8"


def test_a_push_key_loses_its_bom() -> None:
    saved = secrets(api__APNS_AUTH_KEY=f"\ufeff{APNS_KEY}")
    assert not sample.problems(saved)
    settings = sample.settings(saved)
    assert settings.secret_values_of(settings.services["api"])["APNS_AUTH_KEY"] == APNS_KEY


@pytest.mark.parametrize(
    ("own", "refused"),
    [
        (secrets(api__DB_HOST="planted.vendor.net"), "api-DB_HOST"),
        (secrets(api__POSTGRES_DB="planted"), "api-POSTGRES_DB"),
        (secrets(id__PGHOST="planted.vendor.net", id__PGDATABASE="id"), "id-PGDATABASE"),
        (secrets(id__POSTGRES_HOST="planted.vendor.net", id__POSTGRES_DB="id"), "id-POSTGRES_DB"),
    ],
)
def test_another_database_in_parts_needs_a_backup(own: sample.Change, refused: str) -> None:
    (problem,) = sample.problems(EVERYTHING, WITH_ID, own)
    assert problem.setting == f"honeydue:secrets.{refused}"
    assert "not backed up" in problem.cause
    assert "planted" not in str(problem)
    assert f"--secret BACKUP_URL --service {refused.partition('-')[0]} " in format_fix(problem.fix)


def test_a_database_in_parts_passes_if_it_is_the_main_one_or_backed_up() -> None:
    assert not sample.problems(EVERYTHING, secrets(api__DB_HOST="db.vendor.net"))
    url = "postgres://app:password@other.vendor.net/honeydue"
    own = secrets(api__DB_HOST="other.vendor.net", api__BACKUP_URL=url)
    assert not sample.problems(EVERYTHING, own, config("database.others.api-BACKUP_URL", True))


def test_a_databases_port_must_be_a_number() -> None:
    (problem,) = sample.problems(secrets(api__DB_PORT="5432 "))
    assert (problem.setting, problem.cause[:18]) == (
        "honeydue:secrets.api-DB_PORT",
        "must be an integer",
    )


def test_redis_credentials_are_refused_only_for_a_service_that_calls_redis() -> None:
    assert not sample.problems(WITH_ID, secrets(id__REDIS_URL="rediss://vendor.net"))
    fix = fix_of(secrets(api__REDIS_URL="rediss://vendor.net"))
    assert fix.startswith("ops config unset REDIS_URL --service api\n")


def test_own_keys_complete_the_settings_of_the_bucket() -> None:
    moved = secrets(B2_KEY_ID=GONE, B2_APP_KEY=GONE, api__B2_KEY_ID="id")
    assert not sample.problems(moved, secrets(api__B2_APP_KEY="key"))
    assert fix_of(moved) == "ops config set --secret B2_APP_KEY --service api"


@pytest.mark.parametrize("removed", ["identity", "api2", "workers"])
def test_a_removed_services_secret_is_offered_to_no_other(removed: str) -> None:
    fix = fix_of(config(f"secrets.{removed}-DSN", "planted"))
    assert f"ops config unset DSN --service {removed}" in fix
    assert not any(f"{name}-DSN" in fix for name in sample.SERVICES)


def test_a_missing_secret_is_not_taken_for_another_services() -> None:
    name = "OAUTH_CLIENT_SECRET_OF_GOOGLE"
    needs_it = with_service("admin", secrets=[name])
    (problem,) = sample.problems(needs_it, WITH_ID, config(f"secrets.id-{name}", "planted"))
    assert "Did you mean" not in problem.cause


@pytest.mark.parametrize(
    "fields",
    [
        {"secrets": ["KEY"]},
        {"files": {"/key": {"secret": "KEY"}}},
        {"build": {"secrets": ["KEY"]}},
        {"middlewares": [{"basicAuth": {"secret": "KEY"}}]},
    ],
)
def test_a_missing_secret_is_shared_only_if_several_services_name_it(
    fields: dict[str, object],
) -> None:
    one = with_service("admin", **fields)
    assert fix_of(one).endswith("ops config set --secret KEY --service admin")
    assert fix_of(one, with_service("api", **fields)).endswith("ops config set --secret KEY")


def test_a_missing_secret_that_another_service_owns_is_not_shared_either() -> None:
    both_name_it = [with_service(name, secrets=["KEY"]) for name in ("admin", "worker")]
    fix = fix_of(*both_name_it, secrets(api__KEY="planted"))
    assert fix.endswith("--secret KEY --service admin")


@pytest.mark.parametrize("name", ["POSTGRES_PASSWORD", "lower_case"])
def test_some_missing_secrets_can_only_be_shared(name: str) -> None:
    fix = fix_of(secrets(**{name: None}), with_service("admin", secrets=[name]))
    assert "--service" not in fix


@pytest.mark.parametrize(
    ("path", "values", "expected"),
    [
        ("services.api.build.args.KEY", ["old", None], "secret"),
        ("services.api.preDeploy.environment.KEY", ["old", None], "secret"),
        ("environment.KEY", ["old", None], "secret"),
        ("environment.KEY", ["old", "new"], "plain"),
        ("services.worker.environment.KEY", ["old", None], "plain"),
    ],
)
def test_the_plaintext_that_it_replaces_is_hidden(
    path: str, values: list[object], expected: str
) -> None:
    assert classify_secrecy(f"honeydue:{path}", values, {("secrets", "api-KEY")}) == expected
