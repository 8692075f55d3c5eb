"""Common operator mistakes. Each must print a specific message and change nothing."""

from __future__ import annotations

import os
import subprocess
import sys
from unittest import mock

import pytest

from honeydue.clients.pulumi.state import PASSPHRASE_FILE
from honeydue.ops import cli
from honeydue.ops.pulumi import passphrase
from honeydue.production.cloudflare.credentials import OTHER_CREDENTIALS, refuse_other_credentials
from rehearsal.home import REPOSITORY
from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.minimal_stack import Production

Output = pytest.CaptureFixture[str]


def error_of(command: str, production: Production, capsys: Output) -> str:
    files = (production.state, production.stack.settings.file)
    before = [file.read_text() for file in files]
    assert cli.main(command.split()) == 1
    assert [file.read_text() for file in files] == before
    return capsys.readouterr().err


@pytest.mark.parametrize(
    ("variables", "command", "expected"),
    [
        ({"PATH": "/nowhere"}, "status", "`pulumi` is not on the PATH"),
        ({"PULUMI_BACKEND_URL": ""}, "releases", "pulumi login"),
        ({"PULUMI_BACKEND_URL": "file:///nowhere"}, "deploy", "backend is unreachable"),
        ({"PULUMI_BACKEND_URL": "file://bin"}, "rebuild --yes", "logged in to has no stack test"),
    ],
)
@pytest.mark.gate
def test_a_mistake_in_the_shell_is_explained(
    production: Production, capsys: Output, variables: dict[str, str], command: str, expected: str
) -> None:
    with mock.patch.dict(os.environ, variables):
        assert expected in error_of(command, production, capsys)


@pytest.mark.gate
def test_a_wrong_or_missing_passphrase_is_reported_until_it_is_in_the_default_file(
    production: Production, capsys: Output
) -> None:
    production.stack.settings.set("honeydue:secrets.KEY", "value", secret=True)
    with mock.patch.dict(os.environ, {passphrase.VALUE: "old"}):
        assert "unset PULUMI_CONFIG_PASSPHRASE" in error_of("status", production, capsys)
    with mock.patch.dict(os.environ, HOME=str(production.folder)):
        value = os.environ.pop(passphrase.VALUE)
        os.environ.pop(passphrase.FILE, None)
        assert "passphrase of the stack test is missing" in error_of("status", production, capsys)
        file = production.folder / PASSPHRASE_FILE.removeprefix("~/")
        file.parent.mkdir(parents=True)
        file.write_text(f"{value}\n")
        assert cli.main(["releases"]) == 0
        assert production.stack.settings.decrypted()["honeydue:secrets"] == {"KEY": "value"}


def test_a_backend_with_an_empty_stack_of_the_same_name_changes_nothing(
    prod: FakeProduction,
) -> None:
    prod.pulumi.resources = []
    prod.refuses("deploy bbbbbbb --yes", "ops status")
    prod.refuses("repair --yes", "ops status")
    prod.refuses("status", "pulumi login")


def test_other_cloudflare_credentials_in_the_shell_do_not_block_a_command(
    prod: FakeProduction,
) -> None:
    """Under plain `pulumi up`, they block every change at Cloudflare."""
    with mock.patch.dict(os.environ, dict.fromkeys(OTHER_CREDENTIALS, "of-the-shell")):
        assert prod.ops("releases") == 0
        assert refuse_other_credentials().transforms is None


def test_a_misspelled_stack_is_reported(prod: FakeProduction) -> None:
    prod.refuses("status --stack production", "rerun with --stack prod")
    prod.refuses("repair --stack prd", "there is no stack prd")


def test_a_syntax_error_in_the_stack_file_is_reported(prod: FakeProduction) -> None:
    prod.file.write_text(f"{prod.file.read_text()}\nconfig: [\n")
    prod.refuses("status", "is not valid YAML")


def test_a_date_that_does_not_exist_is_a_text(
    prod: FakeProduction,
) -> None:
    FakeProgram(prod).up({"release": "bbbbbbb"})
    prod.edit({"honeydue:environment.UNTIL": "DATE"})
    prod.file.write_text(prod.file.read_text().replace('"DATE"', "2027-02-30"))
    assert prod.ops("deploy --settings-only --yes") == 0
    assert prod.stack.history().config["honeydue:environment"]["UNTIL"] == "2027-02-30"


def test_a_long_number_keeps_its_digits(prod: FakeProduction) -> None:
    program = FakeProgram(prod)
    program.up({"environment.APP_ID": 109876543210987654})
    prod.ops("status")
    assert "APP_ID" not in prod.output
    settings = prod.stack.settings.checked(program.history.in_use)
    assert settings.environment["APP_ID"] == "109876543210987654"


def test_an_unknown_commit_is_reported(prod: FakeProduction) -> None:
    prod.refuses("deploy", "is not a git checkout")
    subprocess.run(["git", "init", "--quiet", "app"], cwd=prod.folder, check=True)
    prod.refuses("deploy 1234567", "has no commit 1234567")


def test_a_python_without_the_packages_suggests_the_virtualenv() -> None:
    command = [sys.executable, "-S", "-m", "honeydue.ops", "status"]
    result = subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True, check=False)
    assert "source .venv/bin/activate" in result.stderr
    assert "Traceback" not in result.stderr
