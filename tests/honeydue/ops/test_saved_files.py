"""Keys, env files and other files, in the forms in which people save them."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Final
from unittest import mock

import pytest

from honeydue.advice import Step, advise
from honeydue.config.loading.messages import QUOTE, InvalidSetting, SettingsError
from honeydue.config.loading.parsing import parse
from honeydue.config.models.service_parts import Build
from honeydue.errors import OpsError
from honeydue.local import processes
from honeydue.ops.pulumi import passphrase
from honeydue.ops.pulumi.failures import PassphraseError
from honeydue.ops.setup import answers, env_file
from honeydue.production.images import accepted
from tests.support import sample
from tests.support.fake_production import FakeProduction
from tests.support.minimal_stack import Production

SSH_KEY: Final = sample.CONFIG["operator"]["sshPublicKey"]
CA: Final = sample.certificate()
FORMS: Final[dict[str, Callable[[str], str]]] = {
    "CRLF": lambda text: text.replace("\n", "\r\n"),
    "a BOM": lambda text: f"\ufeff{text}",
    "empty lines": lambda text: f"\n{text}\n",
    "no last line break": str.rstrip,
    "comments": lambda text: f"# Zoë's\nsubject=CN=a\n{text}# the end\n",
}


@pytest.mark.parametrize("form", FORMS)
def test_a_pem_file_is_accepted_and_loses_only_a_bom(form: str) -> None:
    """Go's `pem.Decode` skips a block unless BEGIN starts its line."""
    key, bundle = FORMS[form](sample.APNS_KEY), FORMS[form](CA + sample.certificate(ca=False))
    changes = sample.config("secrets.APNS_AUTH_KEY", key), sample.config("database.ca", bundle)
    assert not sample.problems(*changes)
    settings = sample.settings(*changes)
    assert settings.secret_values["APNS_AUTH_KEY"] == key.lstrip("\ufeff")
    assert settings.database.ca == bundle.lstrip("\ufeff")


def test_a_public_key_may_have_a_bom_and_a_line_ending() -> None:
    change = sample.config("operator.sshPublicKey", f"\ufeff{SSH_KEY}\r\n")
    assert not sample.problems(change)
    assert sample.settings(change).operator.ssh_public_key == SSH_KEY


@pytest.mark.parametrize(
    ("setting", "text", "cause"),
    [
        ("secrets.APNS_AUTH_KEY", sample.APNS_KEY.replace("ERER\n", "\n"), "whole key file"),
        ("secrets.APNS_AUTH_KEY", sample.APNS_KEY.replace("\n", " "), "whole key file"),
        ("secrets.APNS_AUTH_KEY", f"  {sample.APNS_KEY}", "whole key file"),
        ("database.ca", CA + CA.rstrip() + CA, "PEM certificates only"),
        ("database.ca", f"ca: {CA}", "PEM certificates only"),
        ("database.ca", CA + sample.APNS_KEY, "PEM certificates only"),
        ("database.ca", CA + CA[:200], "PEM certificates only"),
        ("operator.sshPublicKey", SSH_KEY.replace("ERER", "", 1), "whole public key"),
        ("secrets.FILE", b"name=Zo\xeb".decode(errors="replace"), "UTF-8"),
    ],
)
def test_a_damaged_value_is_refused_unless_it_is_stored(
    setting: str, text: str, cause: str
) -> None:
    (problem,) = sample.problems(sample.config(setting, text))
    assert cause in problem.cause
    parse("prod", sample.changed(sample.config(setting, text)))


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (b"export DB_HOST=db\n", "`export`"),
        ("# Production\r\nDB_HOST=db\r\n".encode("utf-16"), "UTF-16"),
        ("DB_HOST=db".encode("utf-16-be"), "UTF-16"),
        (b"# Production\rDB_HOST=db\r", "CR"),
        (b"DB_HOST = db\n", "space"),
    ],
)
def test_the_form_of_an_env_file_is_named(tmp_path: Path, content: bytes, cause: str) -> None:
    (tmp_path / "prod.env").write_bytes(content)
    with pytest.raises(ValueError, match=f"line 1 .*{cause}"):
        env_file.read(tmp_path / "prod.env")


def test_many_variables_take_one_edit(prod: FakeProduction) -> None:
    settings = prod.stack.settings
    change = {f"honeydue:environment.V{number}": f"0{number}" for number in range(200)}
    with mock.patch("os.fsync") as fsync:
        settings.write(change)
    assert fsync.call_count <= 2
    assert {path: settings.get(path) for path in change} == change


@pytest.mark.gate
def test_pulumi_decrypts_secrets_that_were_added_together(production: Production) -> None:
    settings = production.stack.settings
    settings.set("honeydue:secrets.FIRST", "first", secret=True)
    added = {"A": "walnut\n", "B": "007"}
    settings.write({f"honeydue:secrets.{name}": text for name, text in added.items()})
    assert settings.decrypted()["honeydue:secrets"] == {"FIRST": "first"} | added
    assert "walnut" not in settings.file.read_text()


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-8-sig"])
def test_the_encoding_of_a_passphrase_file_is_named(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "passphrase").write_text("a passphrase that is long enough\r\n", encoding)
    with mock.patch.dict(os.environ, {passphrase.FILE: str(tmp_path / "passphrase")}):
        os.environ.pop(passphrase.VALUE, None)
        assert "UTF-8 without a BOM" in str(PassphraseError("prod"))
        with pytest.raises(OpsError, match="UTF-8 without a BOM"):
            passphrase.generate_unless_set()


@pytest.mark.parametrize("content", [b"FROM scratch AS API\r\n", b"# Zo\xeb\nFROM scratch AS api"])
def test_init_finds_the_stage_of_a_dockerfile(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "infra").mkdir()
    (tmp_path / "app/.git").mkdir(parents=True)
    (tmp_path / "app/Dockerfile").write_bytes(content)
    assert answers.checkout(tmp_path / "infra", [Build(target="api")]) == "../app"


def test_a_tools_output_may_have_any_bytes() -> None:
    assert processes.run("printf", r"Zo\353").stdout == "Zo\ufffd"


def test_git_shows_no_signatures(tmp_path: Path) -> None:
    subprocess.run(["git", "init", "--quiet", tmp_path], check=True)
    setting = ("git", "-C", str(tmp_path), "config", "log.showSignature")
    subprocess.run([*setting, "true"], check=True)
    assert processes.run(*setting).stdout == "false\n"


@pytest.mark.parametrize(
    ("entry", "cause"),
    [
        ("{id: CVE-1, expires_at: 2020-12-31}", "CVE-1 has the unknown key expires_at"),
        ("{id: CVE-1, expired_at: '2027-12-31'}", "without quotes"),
        ("{id: CVE-1, expired_at: 31.12.2027}", "such as 2027-12-31"),
        ("{id: CVE-1, expired_at: }", "such as 2027-12-31"),
        ("{id: CVE-1, expired_at: 2027-02-30}", "day is out of range|day 30 must be"),
        ("{id: CVE-1}\n- {expired_at: 2020-12-31}", "`id:`"),
        ("{id: CVE-1}\nexpired_at: 2020-12-31", "unknown key expired_at"),
        ("CVE-1", "`id:`"),
        ("{id: CVE-1", "line 2"),
    ],
)
def test_an_accepted_vulnerability_is_validated(tmp_path: Path, entry: str, cause: str) -> None:
    (tmp_path / "ignore.yaml").write_text(f"vulnerabilities:\n- {entry}")
    with pytest.raises(OpsError, match=cause):
        accepted.validate(tmp_path / "ignore.yaml")
    valid = "vulnerabilities:\r\n- id: CVE-1\t# ours\r\n  expired_at: 2027-12-31\r\n- id: CVE-2"
    (tmp_path / "ignore.yaml").write_text(valid, "utf-16")
    accepted.validate(tmp_path / "ignore.yaml")


def test_no_fix_rewrites_the_file_while_a_value_needs_quotes():
    """`pulumi config set` would turn `True` into `true`, and so hide that mistake."""
    problems = [
        InvalidSetting(
            "honeydue:dns.zoneId", "is required", (Step("", "pulumi config set honeydue:dns"),)
        ),
        InvalidSetting(
            "honeydue:environment.USE_TLS", "is read as a boolean", advise(QUOTE), needs_quotes=True
        ),
    ]
    text = str(SettingsError("prod", problems))
    assert text.index("USE_TLS") < text.index("zoneId")
    assert "pulumi config set honeydue" not in text
    assert "pulumi config set honeydue" in str(SettingsError("prod", problems[:1]))
