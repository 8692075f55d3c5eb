"""Test explicit configuration of the database, open ports and preset."""

from __future__ import annotations

from typing import Final
from urllib.parse import unquote, urlsplit

import pytest

from honeydue.config.loading import checks
from tests.support import sample
from tests.support.sample import GONE, both, config, env, with_service

PASSWORD: Final = "p@ss/word: #100%?"
DATABASE: Final = {"host": "pg.vendor.net", "name": "a b", "user": "me@db", "password": PASSWORD}
ANOTHER_PRODUCT: Final = both(*(config(key, GONE) for key in ("preset", "environment", "secrets")))


def test_without_the_preset_a_stage_named_api_gets_and_needs_nothing() -> None:
    settings = sample.settings(ANOTHER_PRODUCT, env("DB_PORT", "5432"))
    assert settings.environment == {"DB_PORT": "5432"}
    assert settings.egress_of(settings.services["api"]) == [443]


def test_a_service_gets_its_own_database_variables_and_the_port_is_open() -> None:
    forms = {
        "URL": "postgres://?pool=5",
        "ECTO": "ecto://?ssl=true",
        "DB_NAME": "name",
        "DB_PASS": "password",
    }
    settings = sample.settings(
        ANOTHER_PRODUCT,
        config("database", DATABASE),
        with_service("api", database=forms, egress=[587]),
        with_service("cleanup", extends="api"),
    )
    values = settings.values_of(settings.services["cleanup"])
    url = urlsplit(values["URL"])
    assert [unquote(str(part)) for part in (url.username, url.password)] == ["me@db", PASSWORD]
    assert "@pg.vendor.net:5432/a%20b?pool=5&sslmode=verify-full&sslrootcert=/" in values["URL"]
    assert values["ECTO"] == url._replace(scheme="ecto", query="ssl=true").geturl()
    assert (values["DB_NAME"], values["DB_PASS"]) == ("a b", PASSWORD)
    assert settings.egress_of(settings.services["cleanup"]) == [443, 587, 5432]
    assert not settings.values_of(settings.services["worker"])


@pytest.mark.parametrize(
    ("change", "words"),
    [
        (both(ANOTHER_PRODUCT, with_service("api", database={"A": "url"})), "service api needs it"),
        (config("database.host", "pg.vendor.net"), "reads it from honeydue:environment.DB_HOST"),
        (with_service("api", database={"SECRET_KEY": "url"}), "is defined twice"),
        (with_service("api", release_command="migrate"), "write preDeploy"),
        (with_service("api", build="."), "write build: {}"),
        (with_service("api", build={"context": "../web"}), "a directory in the repository"),
        (config("operator.apiCidrs", ["2001:db8::/64"]), "reached by IPv4"),
    ],
)
def test_an_error_says_what_to_declare(change: sample.Change, words: str) -> None:
    assert words in str(sample.problems(change)[0])


@pytest.mark.parametrize(
    ("url", "calls", "words"),
    [
        ("http://api:8000/v1", [], ["will block"]),
        ("http://api:9000", ["api"], ["does not expose this port"]),
        ("http://api:8000", ["api"], []),
        ("https://api.vendor.net", [], []),
    ],
)
def test_an_unreachable_service_address_gets_a_warning(
    url: str, calls: list[str], words: list[str]
) -> None:
    warnings = checks.warnings(
        sample.settings(with_service("admin", environment={"API": url}, calls=calls))
    )
    assert all(end in cause for end, (_, cause, _) in zip(words, warnings, strict=True))


def test_a_misspelt_variable_gets_a_warning() -> None:
    ((_, cause, _),) = checks.warnings(sample.settings(env("EMAIL_PROT", "587")))
    assert "typo for EMAIL_PORT" in cause
