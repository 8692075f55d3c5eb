"""Test which variables and open ports a service gets, and the mistakes that would change them."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

import pytest
import yaml

from honeydue.advice import format_fix
from honeydue.config.loading import stack_file
from honeydue.config.loading.messages import SettingsError
from honeydue.config.loading.parsing import parse
from honeydue.config.models.settings import Settings
from honeydue.errors import OpsError
from tests.support.sample import (
    FOREIGN,
    GONE,
    Change,
    both,
    changed,
    config,
    env,
    problems,
    settings,
    with_service,
)

HOST: Final = "hidden.vendor.net"
SECRET_HOST: Final = both(env("DB_HOST", GONE), config("secrets.DB_HOST", HOST))


def ports(parsed: Settings) -> dict[str, list[int]]:
    return {name: parsed.egress_of(service) for name, service in parsed.services.items()}


def test_a_stage_named_api_gets_and_needs_nothing() -> None:
    parsed = settings(config("environment", {"DB_PORT": "5432"}), config("secrets", GONE))
    assert parsed.environment == {"DB_PORT": "5432"}
    assert ports(parsed)["api"] == [443, 587]


@pytest.mark.parametrize(
    ("change", "port"),
    [
        (env("DB_PORT", GONE), 5432),
        (env("DB_PORT", 6432), 6432),
        (SECRET_HOST, 5432),
        (both(SECRET_HOST, env("DB_PORT", GONE), config("secrets.DB_PORT", "6432")), 6432),
        (both(SECRET_HOST, env("DB_PORT", 6432), with_service("api", secrets=["DB_HOST"])), 6432),
        (with_service("api", environment={"DB_PORT": "6432"}), 6432),
    ],
)
def test_only_a_service_with_the_databases_host_may_reach_its_port(
    change: Change, port: int
) -> None:
    assert not problems(change)
    open_ports = ports(settings(change))
    assert (open_ports["api"], open_ports["admin"]) == ([443, 587, port], [443])


@pytest.mark.parametrize("host", [env("DB_HOST", HOST), SECRET_HOST])
def test_a_migration_bypasses_the_pooler_wherever_its_host_is_set(host: Change) -> None:
    direct = config("database.directHost", "direct.vendor.net:5433")
    parsed = settings(host, direct, with_service("api", preDeploy=["migrate"]))
    api = parsed.services["api"]
    job = api.pre_deploy_job
    assert job
    assert parsed.values_of(api)["DB_HOST"] == HOST
    assert parsed.variables_of(job)["DB_HOST"] == "direct.vendor.net"
    assert "DB_HOST" not in parsed.secret_variables_of(job), "a secret would override it"
    assert parsed.egress_of(job) == [443, 587, 5433]


@pytest.mark.parametrize(
    ("change", "of_worker", "of_admin"),
    [
        (env("EMAIL_PORT", "2525"), [2525], []),
        (both(env("EMAIL_PORT", GONE), config("secrets.EMAIL_PORT", "2525")), [2525], []),
        (with_service("worker", environment={"EMAIL_PORT": "2587"}), [2587], []),
        (with_service("admin", environment={"EMAIL_HOST": HOST, "EMAIL_PORT": "26"}), [587], [26]),
        (env("EMAIL_HOST", GONE), [], []),
        (env("EMAIL_HOST", ""), [], []),
        (env("EMAIL_PORT", GONE), [], []),
        (env("EMAIL_PORT", "smtp"), [], []),
    ],
)
def test_only_a_service_with_the_mail_servers_host_may_reach_its_port(
    change: Change, of_worker: list[int], of_admin: list[int]
) -> None:
    open_ports = ports(settings(with_service("worker", egress=[]), change))
    assert open_ports["worker"] == sorted([443, 5432, *of_worker])
    assert open_ports["admin"] == sorted([443, *of_admin])


def test_the_printed_address_follows_a_secret_host_without_showing_it() -> None:
    address = settings(SECRET_HOST).database_address
    assert HOST not in address
    assert address.endswith(":5432/honeydue")
    assert settings(SECRET_HOST).direct_connection["host"] == HOST
    assert settings(SECRET_HOST, config("secrets.DB_HOST", "b.net")).database_address != address


def test_a_name_in_both_sections_is_refused_unless_the_release_is_a_stored_one() -> None:
    twice = both(env("TOKEN_EXPIRY_DAYS", 30), config("secrets.TOKEN_EXPIRY_DAYS", "planted"))
    (problem,) = problems(twice)
    for section in ("environment", "secrets"):
        assert f"config rm -s prod --path honeydue:{section}.TOKEN_EXPIRY_DAYS" in format_fix(
            problem.fix
        )
    assert "planted" not in str(problem)
    assert settings(twice)


def validate(folder: Path, path: str, spelling: str) -> Settings:
    """Validate a file with one value as it was typed. Pulumi reads these numbers as PyYAML does."""
    section = path.partition(".")[0]
    written = {f"honeydue:{section}": changed(config(path, "SPELLING"))[section]}
    file = folder / "Pulumi.prod.yaml"
    file.write_text(json.dumps({"config": written}).replace('"SPELLING"', spelling))
    return stack_file.validate("prod", changed(config(path, yaml.safe_load(spelling))), file)


@pytest.mark.parametrize("spelling", ["010", "0x1F", "1_000", "+49"])
@pytest.mark.parametrize(
    "path", ["environment.UMASK", "services.api.environment.UMASK", "services.api.build.args.UMASK"]
)
def test_a_number_that_yaml_would_change_is_refused(
    tmp_path: Path, path: str, spelling: str
) -> None:
    with pytest.raises(SettingsError, match=r"(?s)UMASK.*in quotes"):
        validate(tmp_path, path, spelling)
    validate(tmp_path, path, f'"{spelling}"')


def test_a_date_that_pulumi_would_change_is_refused() -> None:
    given = changed(env("API_VERSION", "2024-06-20 00:00:00 +0000 UTC"))
    with pytest.raises(SettingsError, match=r"(?s)API_VERSION.*in quotes"):
        parse("prod", given, spelled={"honeydue:environment": {"API_VERSION": "2024-06-20"}})


@pytest.mark.parametrize("spelling", ["15551234567", "-10", "true"])
@pytest.mark.parametrize(
    "path", ["environment.A", "services.api.environment.A", "services.api.build.args.A"]
)
def test_a_variable_must_be_a_string(tmp_path: Path, path: str, spelling: str) -> None:
    with pytest.raises(SettingsError, match=r"(?s)\.A\n.*respells.*check.*in quotes"):
        validate(tmp_path, path, spelling)
    validate(tmp_path, path, f'"{spelling}"')


@pytest.mark.parametrize("path", ["environment.A", "services.api.build.args.A"])
def test_a_variable_that_a_hash_cuts_off_is_refused(tmp_path: Path, path: str) -> None:
    with pytest.raises(SettingsError, match=r"(?s)\.A\n.*before its #.*in quotes"):
        validate(tmp_path, path, "12 Main St #400\n")
    validate(tmp_path, path, "12 Main St # the office\n")
    validate(tmp_path, path, '"12 Main St" #400\n')


@pytest.mark.parametrize(
    "text", ["*/5 * * * *", "@daily", "Re: hello", "%Y-%m", ">=5", '"Anna" <a@b.io>', "[a] b"]
)
def test_a_value_that_breaks_the_syntax_needs_quotes(tmp_path: Path, text: str) -> None:
    file = tmp_path / "Pulumi.prod.yaml"
    file.write_text(f"config:\n  honeydue:environment:\n    A: {text}\n    B: b\n")
    with pytest.raises(OpsError, match=r"line 3 .* put it in quotes"):
        stack_file.load(file)


def test_quotes_are_not_suggested_for_bad_indentation(tmp_path: Path) -> None:
    file = tmp_path / "Pulumi.prod.yaml"
    file.write_text("config:\n  honeydue:environment:\n    A: a\n     B: b\n")
    with pytest.raises(OpsError, match="correct the file's syntax"):
        stack_file.load(file)


def test_a_duplicate_key_is_refused(tmp_path: Path) -> None:
    file = tmp_path / "Pulumi.prod.yaml"
    file.write_text('config:\n  honeydue:environment:\n    A: a\n    B: b\n    "A": c\n')
    with pytest.raises(OpsError, match="same key on lines 3 and 5"):
        stack_file.load(file)


def test_a_secret_named_secure_is_refused_and_hides_no_neighbour() -> None:
    given = changed(config("secrets.secure", "its value"))
    file = {"honeydue:secrets": {"secure": {"secure": "v1:a"}, "SECRET_KEY": "plaintext"}}
    with pytest.raises(SettingsError, match=r"(?s)SECRET_KEY\n.*not encrypted.*secure\n.*rename"):
        parse("prod", given, written=file, spelled=file)
    assert len(parse("prod", given, written=file, spelled=file, in_use=[given]).warnings) == 2


def test_a_misspelled_key_of_the_move_is_refused_unless_the_config_is_a_stored_one() -> None:
    move = config("move", {"kubeconfig": "old.yaml", "sssl": "full"})
    (problem,) = problems(move)
    assert (problem.setting, format_fix(problem.fix)[:17]) == (
        "honeydue:move.sssl",
        "did you mean ssl?",
    )
    assert settings(move)


def test_only_honeydue_needs_all_of_its_b2_variables() -> None:
    assert problems(env("B2_ENDPOINT", GONE))
    assert not problems(env("B2_ENDPOINT", GONE), config("dns.zone", "acme.io"))


@pytest.mark.parametrize("section", ["environment", "secrets", "services.admin.environment"])
def test_a_list_of_domains_is_a_placeholder_only_if_each_is_one(section: str) -> None:
    for text in (
        "example.com,mailinator.com",
        "Mailinator.com\nExample.com\n",
        "https://example.com:8443/, https://vendor.net,",
        "test@example.com;anna@vendor.net",
        '["example.com", "*.vendor.net"]',
    ):
        assert not problems(config(f"{section}.BLOCKED", text)), text
    for text in ("example.com, www.example.com", "example.com,", "Anna <anna@example.com>"):
        assert problems(config(f"{section}.ALLOWED", text)), text


def test_a_quantity_needs_no_quotes(tmp_path: Path) -> None:
    assert validate(tmp_path, "services.api.stopSeconds", "1_000")


def test_a_number_in_a_merged_map_needs_quotes_too(tmp_path: Path) -> None:
    file = tmp_path / "Pulumi.prod.yaml"
    file.write_text("config: { honeydue:environment: { <<: { UMASK: 010 } } }")
    with pytest.raises(SettingsError, match=r"(?s)environment\.UMASK\n.*in quotes"):
        stack_file.validate("prod", changed(env("UMASK", 8)), file)


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("secrets.SMS_KEY", "TODO"),
        ("secrets.SMS_KEY", "tbd"),
        ("environment.EMAIL_HOST", "smtp.your-provider.com"),
        ("environment.BASE_URL", "https://your-domain.com"),
    ],
)
def test_a_placeholder_is_refused_unless_the_release_is_a_stored_one(path: str, text: str) -> None:
    (problem,) = problems(config(path, text))
    assert (problem.setting, problem.cause) == (f"honeydue:{path}", "is still a placeholder")
    section, name = path.split(".")
    words = f"--secret {name}" if section == "secrets" else f"{name}=VALUE"
    assert problem.fix[0].command == f"ops config set {words}"
    assert settings(config(path, text))


@pytest.mark.parametrize(
    "text",
    ["todo", "todo-uploads", "mail.your-server.de", "fsn1.your-objectstorage.com", "/do/your-list"],
)
def test_a_real_value_may_resemble_a_placeholder(text: str) -> None:
    assert not problems(env("SOMETHING", text), with_service("api", environment={"OTHER": text}))


def with_file(text: str) -> Change:
    return with_service("admin", files={"/etc/app.yml": {"text": text}})


@pytest.mark.parametrize(
    "change",
    [
        with_service("admin", environment={"SECRETS_COOKIE": "PLEASE-CHANGE-ME-I-AM-INSECURE"}),
        with_service("admin", environment={"VAULT_ENC_KEY": "your-encryption-key-32-chars-min"}),
        with_service("admin", environment={"SMTP_HOST": "smtp.example.com"}),
        with_service("admin", preDeploy={"command": ["seed"], "environment": {"SALT": "changeme"}}),
        with_service("admin", build={"args": {"NEXT_PUBLIC_URL": "https://your-domain.com"}}),
        with_file("secrets:\n  cookie:\n    - PLEASE-CHANGE-ME-I-AM-VERY-INSECURE\n"),
        with_file('{"url": "https://vendor.net/#a", "salts": ["replace_me"]}'),
    ],
)
def test_a_placeholder_is_refused_in_a_service_too(change: Change) -> None:
    (problem,) = problems(change)
    assert problem.setting.startswith("honeydue:services.admin.")
    assert "placeholder" in problem.cause
    assert settings(change)


@pytest.mark.parametrize(
    "change",
    [
        with_file("# CHANGE_ME if you like\nlevel: info # changeme\n  // replace-me\n"),
        with_file('{"format": "email", "examples": ["anna@example.com"]}'),
        with_file("<html>"),
        with_service("admin", command=["sed", "s/REPLACE_ME/a/", "example.com.conf"]),
        both(
            config("dns.zone", "example.com"), with_service("api", environment={"A": "example.com"})
        ),
    ],
)
def test_a_comment_an_example_in_a_file_and_a_command_are_no_placeholders(change: Change) -> None:
    assert not problems(change)


@pytest.mark.parametrize(
    ("change", "setting"),
    [
        (env("EMAIL_PORT", "25"), "environment.EMAIL_PORT"),
        (env("EMAIL_PORT", "465"), "environment.EMAIL_PORT"),
        (config("secrets.worker-EMAIL_PORT", "465"), "secrets.worker-EMAIL_PORT"),
        (
            with_service("admin", environment={"EMAIL_HOST": "smtp.a.net", "EMAIL_PORT": "465"}),
            "services.admin.environment.EMAIL_PORT",
        ),
    ],
)
def test_a_mail_port_that_hetzner_blocks_is_refused(change: Change, setting: str) -> None:
    (problem,) = problems(change)
    assert problem.setting == f"honeydue:{setting}"
    assert "Hetzner blocks" in problem.cause


@pytest.mark.parametrize(
    "change",
    [
        with_service("worker", egress=[25]),
        env("EMAIL_HOST", None),
        both(
            env("EMAIL_HOST", "relay"),
            with_service("relay", image=FOREIGN, port=8025, expose=[25]),
            with_service("api", calls=["relay"]),
        ),
    ],
    ids=["Hetzner has unblocked it", "no mail is sent", "the server is in the cluster"],
)
def test_a_mail_port_that_is_not_blocked_passes(change: Change) -> None:
    assert not problems(env("EMAIL_PORT", "25"), change)


@pytest.mark.parametrize(
    ("change", "entry"),
    [
        (with_service("api", environment={"DEMO_EMAIL": "demo@example.com"}), "DEMO_EMAIL"),
        (with_service("api", build={"args": {"HINT": "you@example.com"}}), "HINT"),
        (env("DENIED", "mailinator.com|example.com"), "DENIED"),
        (
            with_service("api", files={"/a": {"text": "banner: Change-me often"}}),
            'services.api.files["/a"].text',
        ),
    ],
)
def test_a_value_that_only_looks_like_a_placeholder_can_be_listed(
    change: Change, entry: str
) -> None:
    (problem,) = problems(change)
    assert f"add {entry} to the list honeydue:public" in str(problem)
    assert not problems(change, config("public", [entry]))


@pytest.mark.parametrize("place", ["environment", "services.api.environment"])
def test_the_value_that_init_asks_for_cannot_be_listed(place: str) -> None:
    (problem,) = problems(config(f"{place}.MAPS_KEY", "CHANGE_ME"), config("public", ["MAPS_KEY"]))
    assert "placeholder" in problem.cause
    assert "honeydue:public" not in str(problem)
