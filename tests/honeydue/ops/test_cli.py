from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from werkzeug.wrappers import Response

from honeydue.errors import OpsError
from honeydue.ops import cli
from honeydue.ops.options import StackOption
from honeydue.ops.runner import Commands
from tests.support.fake_production import HOST, FakeProduction


def test_usage_errors_and_refusals_have_their_exit_codes(prod: FakeProduction) -> None:
    assert cli.main(["deploy", "--no-such-option"]) == 2
    assert cli.main(["nodes", "--stack", "test", "restart"]) == 2  # --stack is misplaced.
    prod.deploy()
    prod.refuses("rollback 9999999 --yes", "no deploy has succeeded")


@pytest.mark.usefixtures("prod")
@pytest.mark.parametrize("error", [OpsError("Hetzner refuses"), OSError("disk"), KeyError("bug")])
def test_a_failure_after_the_first_change_does_not_say_that_production_is_unchanged(
    error: Exception,
) -> None:
    app = Commands(preflight=None, needs_cluster=False)

    @app.add
    def fail(stack: StackOption) -> None:
        stack.changes.append("honeydue-1")
        raise error

    with pytest.raises(SystemExit, match="4"):
        app([])


def test_the_version_is_the_newest_in_the_changelog(capsys: pytest.CaptureFixture[str]) -> None:
    assert cli.main(["--version"]) == 0
    newest = re.findall(r"(?m)^## (\d\S+)", Path("CHANGELOG.md").read_text())[0]
    assert capsys.readouterr().out == f"{newest}\n"


def ops(*words: str, folder: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    """Run the `ops` executable that `make setup` installed."""
    command = [str(Path(sys.executable).with_name("ops")), *words]
    options: Any = {"capture_output": True, "text": True, "cwd": folder}
    return subprocess.run(command, env=os.environ | variables, check=False, **options)


@pytest.mark.gate
def test_help_suggestions_and_completion_work_in_any_folder(tmp_path: Path) -> None:
    (tmp_path / "ops").mkdir()  # The application may have a folder of that name.
    (tmp_path / "ops/__init__.py").touch()
    assert "--no-verify" in ops("deploy", "-h", folder=tmp_path).stdout
    assert cli.COMMANDS["database"] in ops("database", "-h", folder=tmp_path).stdout
    assert "Did you mean 'deploy'?" in ops("deplyo", folder=tmp_path).stderr
    assert "Did you mean 'restart'?" in ops("nodes", "restrt", folder=tmp_path).stderr
    typed = {"_OPS_COMPLETE": "complete_bash", "COMP_WORDS": "ops roll", "COMP_CWORD": "1"}
    assert ops(folder=tmp_path, **typed).stdout == "rollback\n"


def test_the_help_loads_neither_pulumi_nor_a_vendor(tmp_path: Path) -> None:
    """Avoiding these imports keeps `ops --help` under a second."""
    done = ops("--help", folder=tmp_path, PYTHONPROFILEIMPORTTIME="1")
    assert re.findall(r"(?m)^  ([a-z][a-z-]+)  ", done.stdout) == list(cli.COMMANDS)
    assert not re.search(r"\| +(pulumi|pydantic|httpx|cloudflare)\b", done.stderr)


def test_reading_production_needs_none_of_the_large_provider_sdks(tmp_path: Path) -> None:
    done = ops("status", "--help", folder=tmp_path, PYTHONPROFILEIMPORTTIME="1")
    assert "honeydue.production.application.pods" in done.stderr
    assert not re.search(r"pulumi_cloudflare|pulumi_kubernetes\.core\.v1", done.stderr)


def test_json_is_the_only_output_and_keeps_the_exit_code(
    prod: FakeProduction, capsys: pytest.CaptureFixture[str]
) -> None:
    prod.network.apps[HOST] = Response(status=503)
    assert cli.main(["status", "--json"]) == 1
    status = json.loads(capsys.readouterr().out)
    assert (status["verdict"], status["urls"][0]["status"]) == ("unhealthy", 503)
    prod.deploy()
    assert cli.main(["releases", "--json"]) == 0
    assert json.loads(capsys.readouterr().out) == []
    prod.deploy("aaaaaaa", "bbbbbbb")
    assert cli.main(["releases", "--json", "--limit", "1"]) == 0
    (revision,) = json.loads(capsys.readouterr().out)
    assert revision.items() >= {"number": 2, "status": "deployed", "source": None}.items()


@pytest.mark.parametrize("name", cli.HINTS)
def test_a_command_of_a_similar_tool_is_unknown_but_shows_ours(
    name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert cli.main([name, "set", "KEY=hunter2"]) == 2
    error = capsys.readouterr().err
    assert cli.HINTS[name] in error
    assert "hunter2" not in error


@pytest.mark.parametrize(("other", "first"), [("rehearsal", ""), ("staging", "stack: prod\n")])
def test_with_two_real_stacks_a_command_names_its_stack_on_stderr(
    prod: FakeProduction, capsys: pytest.CaptureFixture[str], other: str, first: str
) -> None:
    (prod.folder / f"Pulumi.{other}.yaml").touch()
    assert cli.main(["releases", "--json"]) == 0
    output = capsys.readouterr()
    assert output.err == first
    assert json.loads(output.out)


def test_no_command_loads_the_large_parts_of_the_providers_sdks_at_its_start() -> None:
    """An annotation such as `core.Secret` would, without `from __future__ import annotations`."""
    code = (
        "import sys; from honeydue.ops import cli; list(map(cli.command, cli.COMMANDS));"
        "print(*(name for name in sys.modules if name.endswith('._inputs')))"
    )
    loaded = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    small = {"pulumi_kubernetes", "pulumi_kubernetes.meta.v1", "pulumi_tls"}
    assert {name.removesuffix("._inputs") for name in loaded} <= small
