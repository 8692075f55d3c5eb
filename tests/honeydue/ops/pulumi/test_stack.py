"""Test stack state, settings and error messages with the real Pulumi CLI."""

from __future__ import annotations

import io
import json
import os
import resource
import subprocess
from functools import partial
from pathlib import Path
from unittest import mock

import pytest

from honeydue.config import changes
from honeydue.errors import OpsError
from honeydue.local import processes
from honeydue.local.local_files import save_file
from honeydue.ops.pulumi.failures import StalePlanError
from honeydue.ops.pulumi.stack import Stack
from honeydue.ops.setup import answers, staging
from honeydue.release.history import store
from honeydue.release.history.history import History
from honeydue.release.preflight.prepare import RunRequest
from tests.support import releases
from tests.support.fake_production import FakeProduction
from tests.support.minimal_stack import Production


def test_a_change_of_one_setting_leaves_the_rest_of_the_file_as_it_is(
    production: Production,
) -> None:
    text = """\
config:
  # Ours, with an empty line.

  honeydue:release: aaaaaaa   # the first
"""
    production.stack.settings.file.write_text(text)
    production.stack.settings.set("honeydue:release", "12e4567")  # YAML would read a number
    assert production.stack.settings.file.read_text() == text.replace("aaaaaaa  ", '"12e4567"')
    assert production.release == "12e4567"
    pem = "-----BEGIN KEY-----\nabc\n-----END KEY-----\n"
    production.stack.settings.set("honeydue:secrets.KEY", pem, secret=True)
    assert production.stack.settings.decrypted()["honeydue:secrets"] == {"KEY": pem}


@pytest.mark.parametrize(
    "text",
    [
        "config:\n    honeydue:dns:\n        api: a\n    honeydue:app: {}\n",
        "config:\n  # honeydue:release: x\n  honeydue:dns: {api: a}\n",
        "# config:\nconfig: {honeydue:release: x, honeydue:dns: {api: a}}\n",
    ],
)
def test_a_differently_formatted_file_is_edited_correctly(text: str, tmp_path: Path) -> None:
    stack = Stack("prod", tmp_path)
    stack.settings.file.write_text(text)
    before = stack.settings.written()
    stack.settings.set("honeydue:images", {"api": "1"})
    stack.settings.set("honeydue:dns.api", "0123")
    changed = {"honeydue:images": {"api": "1"}, "honeydue:dns": {"api": "0123"}}
    assert stack.settings.written() == before | changed


def test_a_full_disk_leaves_the_settings_intact(tmp_path: Path) -> None:
    stack, text = Stack("prod", tmp_path), "config:\n  honeydue:release: aaaaaaa\n"
    stack.settings.file.write_text(text)
    usual = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (len(text) + 5, usual[1]))
    try:
        with pytest.raises(OpsError, match="is unchanged"):
            stack.settings.set("honeydue:images", {"api": "sha256:0"})
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, usual)
    assert [file.read_text() for file in tmp_path.iterdir()] == [text]


@pytest.mark.parametrize("content", [b"# caf\xe9\n", b"- a list\n", b"config: text\n"])
def test_a_file_without_settings_is_refused(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "Pulumi.prod.yaml").write_bytes(content)
    with pytest.raises(OpsError, match=r"Pulumi\.prod\.yaml (is not valid|has no valid `config:`)"):
        Stack("prod", tmp_path).settings.written()


@pytest.mark.gate
def test_pulumi_errors_include_a_fix(
    production: Production, monkeypatch: pytest.MonkeyPatch
) -> None:
    with pytest.raises(OpsError, match="has no stack other"):
        Stack.open("other").backend.updates(1)
    production.stack.settings.set("honeydue:secrets.KEY", "value", secret=True)
    monkeypatch.setenv("PULUMI_CONFIG_PASSPHRASE", "wrong")
    with pytest.raises(OpsError, match="PULUMI_CONFIG_PASSPHRASE"):
        production.stack.settings.decrypted()
    (production.folder / "bin" / "pulumi").write_text("#!/bin/sh\necho v3.100.0\n")
    (production.folder / "bin" / "pulumi").chmod(0o755)
    with pytest.raises(OpsError, match="too old"):
        production.stack.engine.preview(RunRequest())


@pytest.mark.gate
def test_state_import_refuses_after_a_concurrent_change(production: Production) -> None:
    read = production.stack.backend.export()
    production.stack.backend.replace_state(read)  # nothing has changed
    production.stack.settings.set("honeydue:release", "bbbbbbb")
    production.stack.engine.up(RunRequest(), message="somebody else's")
    newer = production.stack.backend.export()
    with pytest.raises(OpsError, match="has changed since it was read"):
        production.stack.backend.replace_state(read)
    assert production.stack.backend.export() == newer


@pytest.mark.gate
def test_an_update_refuses_a_state_that_the_command_has_not_read(production: Production) -> None:
    mine, file = production.stack, production.folder / "__main__.py"
    program = file.read_text()

    def somebody_stores(history: History) -> None:
        stash = f'pulumi.Stash("log", input={store.encode(history)})'
        file.write_text(program + stash)
        production.stack.engine.up(RunRequest(), message="somebody else's")

    def somebody_is_killed() -> None:
        state = json.loads(production.state.read_text())
        latest = state["checkpoint"]["latest"]
        latest["pending_operations"] = [{"type": "updating", "resource": latest["resources"][-1]}]
        production.state.write_text(json.dumps(state))

    deployed = releases.Production().run(releases.Production().plan(releases.FIRST)).history
    with mine.draft() as draft:
        draft.settings.set("honeydue:release", "bbbbbbb")
        for interfere in (
            partial(somebody_stores, History()),  # only adds a resource
            partial(somebody_stores, deployed),
            somebody_is_killed,
        ):
            assert draft.outputs()["release"] == "aaaaaaa"
            interfere()
            with pytest.raises(StalePlanError):
                draft.engine.up(RunRequest(), message="mine")
        assert draft.history().revisions == deployed.revisions
        draft.engine.up(RunRequest(), message="again")
        assert draft.outputs()["release"] == "bbbbbbb"


@pytest.mark.gate
def test_the_program_shares_its_exports_with_the_command(production: Production) -> None:
    def apply(request: RunRequest, _: object) -> None:
        assert request.state
        assert request.state.outputs

    stack = production.stack
    stack.history()
    with (
        mock.patch("honeydue.program.apply", apply),
        mock.patch.object(processes, "run", wraps=processes.run) as run,
    ):
        stack.engine.preview(RunRequest())
        assert run.call_count == 0
        stack.engine.up(RunRequest(), message="")
        assert run.call_count == 1


@pytest.mark.usefixtures("production")
@pytest.mark.gate
def test_stack_is_chosen_by_option_then_environment_then_selection(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("PULUMI_STACK")
    assert Stack.open().name == "prod"
    subprocess.run(["pulumi", "stack", "select", "test"], cwd=tmp_path, check=True)
    assert Stack.open().name == "test"
    monkeypatch.setenv("PULUMI_STACK", "other")
    assert Stack.open().name == "other"
    assert Stack.open("named").name == "named"


def test_the_stack_option_overrides_the_environment(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise `ops rebuild --new-keys --yes --stack staging` could erase production."""
    monkeypatch.setenv("PULUMI_STACK", "prod")
    named, implied = Stack.open("staging", tmp_path), Stack.open(None, tmp_path)
    assert (named.name, named.named) == ("staging", True)
    assert (implied.name, implied.named) == ("prod", False)


def test_only_old_logs_are_deleted_and_no_kept_file_replaces_another(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    old = [save_file(name, "") for name in ("Pulumi.prod.yaml", *["prod.log"] * 150)]
    assert sum(file.exists() for file in set(old)) == 151
    for file in old:
        os.utime(file, (0, 0))
    save_file("prod.log", "")
    assert (old[0].exists(), sum(file.exists() for file in old[1:])) == (True, 100)


@pytest.mark.parametrize("commit", ["0924653", "12345e6", "1234567"])
def test_pulumi_reads_a_commit_that_staging_has_copied_as_text(
    production: Production, commit: str
) -> None:
    settings = f'config:\n  honeydue:release: "{commit}"\n  honeydue:dns: {{zone: a.test}}\n'
    settings += f'  honeydue:app: {{commit: "{commit}"}}\n'
    (production.folder / "Pulumi.prod.yaml").write_text(settings)
    production.stack.settings.file.unlink()
    staging.copy_settings(production.stack)
    config = production.stack.settings.decrypted()
    assert (config["honeydue:release"], config["honeydue:app"]) == (commit, {"commit": commit})


def test_a_staging_that_has_its_settings_needs_none_of_production(production: Production) -> None:
    (production.folder / "Pulumi.prod.yaml").unlink(missing_ok=True)
    assert production.stack.settings.file.exists()
    assert staging.copy_settings(production.stack) == {}


def test_the_decrypted_settings_have_nothing_that_the_program_would_not_record(
    production: Production,
) -> None:
    """Otherwise `ops status` would report that the stack file differs from production."""
    settings = production.stack.settings
    written = settings.written()
    settings.set("pulumi:disable-default-providers", ["kubernetes"])
    assert settings.decrypted() == written


@pytest.mark.parametrize("name", ["organization/test", "organization/honeydue/test"])
@pytest.mark.gate
def test_a_stack_name_may_include_the_organization(production: Production, name: str) -> None:
    stack = Stack.open(name)
    assert (stack.name, stack.settings.cluster_name) == ("test", "honeydue-test")
    assert stack.settings.file == production.stack.settings.file
    assert stack.outputs()["release"] == "aaaaaaa"
    assert stack.backend.updates(1)
    with stack.in_advice(), pytest.raises(OpsError, match=f"pulumi config set -s {name} "):
        stack.settings.checked()


def test_the_selected_stack_keeps_its_organization(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only Pulumi Cloud has several organizations, so this CLI is a fake."""
    (tmp_path / "pulumi").touch(0o755)
    (tmp_path / "pulumi").write_text("""#!/bin/sh
case "$*" in
  *--show-name*--fully-qualify-stack-names*) echo acme/honeydue/prod ;;
  *--show-name*) echo prod ;;
  *) echo "$*" > "$0.arguments" ;;
esac
""")
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.delenv("PULUMI_STACK", raising=False)
    stack = Stack.open(folder=tmp_path)
    stack.backend.create_stack()
    assert stack.name == "prod"
    assert "--stack acme/honeydue/prod " in (tmp_path / "pulumi.arguments").read_text()


@pytest.mark.gate
def test_a_secret_from_a_file_is_stored_byte_for_byte(
    production: Production, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    content = " first\r\nsécond\n\n"
    (tmp_path / "key").write_bytes(content.encode())
    monkeypatch.setattr("sys.stdin", io.StringIO("key\n"))
    answer = answers.secret_file("INIT")
    documented = "pulumi config set --secret --raw --path honeydue:secrets.BOOK < key"
    subprocess.run(documented, shell=True, check=True)
    settings = production.stack.settings
    settings.write({"honeydue:secrets.INIT": answer, "honeydue:release": "bbbbbbb"})
    assert settings.decrypted()["honeydue:secrets"] == {"BOOK": content, "INIT": content}


@pytest.mark.parametrize("new", ["new", None, "two\nlines\n\n"])
@pytest.mark.parametrize("service", ["api", "alias", "merged", "inner"])
def test_an_edit_changes_only_one_user_of_a_yaml_anchor(
    service: str, new: str | None, tmp_path: Path
) -> None:
    settings = Stack("prod", tmp_path).settings
    settings.file.write_text("""\
config:
  honeydue:services:
    # Ours.
    api: &service
      port: 80 # Ours.
      environment: &variables {MODE: &mode old, OTHER: *mode}
    alias: *service
    merged:
      <<: *service
      port: 81 # Ours.
    inner: {environment: {<<: *variables}}
  honeydue:environment: *variables
""")
    before = settings.written()
    change = {f"honeydue:services.{service}.environment.MODE": new}
    expected = changes.apply_change(json.loads(json.dumps(before)), change)
    settings.write(change)
    assert settings.written() == changes.apply_change(before, change) == expected
    assert settings.file.read_text().count("# Ours.") == 3


@pytest.mark.parametrize("after", ["\n\n\n", "        # a comment\n", "\n    # a comment\n"])
@pytest.mark.parametrize("text", ["a\nb", "a\nb\n", "a\nb\n\n"])
def test_text_is_written_byte_for_byte(text: str, after: str, tmp_path: Path) -> None:
    settings = Stack("prod", tmp_path).settings
    settings.file.write_text(f"config:\n  honeydue:b:\n    new: x{after}    old: |+\n      y\n\n")
    settings.set("honeydue:b.new", text)
    assert settings.written() == {"honeydue:b": {"new": text, "old": "y\n\n"}}


def test_the_history_is_decoded_once_for_each_export(prod: FakeProduction) -> None:
    stack = prod.stack
    first = stack.history()
    prod.deploy("aaaaaaa", "bbbbbbb")
    assert stack.history() is first

    stack.backend.clear_cache()

    assert [revision.commit for revision in stack.history().revisions] == ["aaaaaaa", "bbbbbbb"]
