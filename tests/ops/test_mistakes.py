"""Common operator mistakes. Each must print a specific message and change nothing."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from unittest import mock

import pytest

from honeydue.clients.pulumi.state import PASSPHRASE_FILE
from honeydue.cloudflare.credentials import OTHER_CREDENTIALS, refuse_other_credentials
from ops import cli
from ops.cluster.losses import Losses
from ops.pulumi import passphrase
from ops.runner import prepare_this_process
from rehearsal import images
from rehearsal.home import EXAMPLE, REPOSITORY
from tests.support import sample
from tests.support.hetzner_cloud import BASE, Running
from tests.support.minimal_stack import Production

Output = pytest.CaptureFixture[str]
QUERY_HETZNER = Losses.of


def error_of(command: str, production: Production, capsys: Output) -> str:
    files = (production.state, production.stack.settings.file)
    before = [file.read_text() for file in files]
    assert cli.main(command.split()) == 1
    assert [file.read_text() for file in files] == before
    return capsys.readouterr().err


@pytest.mark.parametrize(
    ("variables", "command", "expected"),
    [
        ({}, "status --stack testing", "rerun with --stack test"),
        ({}, "repair --stack tst", "there is no stack tst"),
        ({}, "deploy", "is not a git checkout"),
        ({"PATH": "/nowhere"}, "status", "`pulumi` is not on the PATH"),
        ({"PULUMI_BACKEND_URL": ""}, "releases", "pulumi login"),
        ({"PULUMI_BACKEND_URL": "file:///nowhere"}, "deploy", "backend is unreachable"),
        ({"PULUMI_BACKEND_URL": "file://bin"}, "rebuild --yes", "logged in to has no stack test"),
    ],
)
@pytest.mark.gate
def test_a_mistake_in_the_command_or_the_shell_is_explained(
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


@pytest.mark.gate
def test_a_backend_with_an_empty_stack_of_the_same_name_changes_nothing(
    production: Production, hetzner: Running, capsys: Output, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Losses, "of", QUERY_HETZNER)
    state = json.loads(production.state.read_text())
    state["checkpoint"]["latest"]["resources"] = []
    production.state.write_text(json.dumps(state))
    with production.stack.settings.file.open("a") as settings:
        settings.write(f"  honeydue:hcloudToken: {sample.CONFIG['hcloudToken']}\n")
        settings.write("  honeydue:app: {path: app}\n")
    images.make_checkout(EXAMPLE, production.folder / "app")
    ours = {"cluster": "honeydue-test", "stack": "test"}
    hetzner.request("POST", "/servers", {"name": "honeydue-1", "labels": ours, **BASE})

    assert "ops status" in error_of("deploy --yes", production, capsys)
    assert "pulumi login" in error_of("repair --yes", production, capsys)
    assert cli.main(["status"]) == 1
    assert "pulumi login" in capsys.readouterr().out


def test_other_cloudflare_credentials_in_the_shell_do_not_block_a_command(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Under plain `pulumi up`, they block every change at Cloudflare."""
    monkeypatch.setattr("signal.signal", mock.Mock())
    with mock.patch.dict(os.environ, dict.fromkeys(OTHER_CREDENTIALS, "of-the-shell")):
        prepare_this_process()
        assert refuse_other_credentials().transforms is None


def test_a_merge_conflict_in_the_stack_file_is_reported(
    production: Production, capsys: Output
) -> None:
    with production.stack.settings.file.open("a") as file:
        file.write("<<<<<<< HEAD\n")
    assert "is not valid YAML" in error_of("status", production, capsys)


def test_an_unknown_commit_is_reported(production: Production, capsys: Output) -> None:
    subprocess.run(["git", "init", "--quiet", "app"], cwd=production.folder, check=True)
    production.stack.settings.set("honeydue:app.path", "app")
    assert "has no commit 1234567" in error_of("deploy 1234567", production, capsys)


def test_a_python_without_the_packages_suggests_the_virtualenv() -> None:
    command = [sys.executable, "-S", "-m", "ops", "status"]
    result = subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True, check=False)
    assert "source .venv/bin/activate" in result.stderr
    assert "Traceback" not in result.stderr
