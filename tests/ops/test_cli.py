from __future__ import annotations

import re
from pathlib import Path

import pytest

from honeydue.errors import OpsError
from ops import cli
from tests.ops.production import Production


def test_the_exit_code_says_what_runs(
    production: Production, capsys: pytest.CaptureFixture[str]
) -> None:
    production.unhealthy = {"bbbbbbb"}
    assert cli.main(["deploy", "bbbbbbb", "--yes"]) == 3
    assert production.running == production.release == "aaaaaaa"
    capsys.readouterr()
    assert cli.main(["releases"]) == 0
    said = capsys.readouterr().out.splitlines()
    assert [each.split()[0] for each in said] == ["Release", "aaaaaaa", "bbbbbbb", "aaaaaaa"]
    assert "rolled back" in said[2]


@pytest.mark.usefixtures("production")
def test_wrong_usage_and_refusals_have_their_codes(capsys: pytest.CaptureFixture[str]) -> None:
    assert cli.main(["deploy", "--no-such-option"]) == 2
    assert cli.main(["nodes", "--stack", "test", "restart"]) == 2  # it would take another stack
    assert cli.main(["rollback", "9999999", "--yes"]) == 1
    assert "fix: python -m ops releases" in capsys.readouterr().err
    assert cli.main(["deploy", "bbbbbbb"]) == 1  # nobody can be asked
    assert "--yes" in capsys.readouterr().err


@pytest.mark.parametrize("error", [OpsError("Hetzner refuses"), OSError("disk"), KeyError("bug")])
def test_a_failure_after_the_first_change_does_not_say_that_production_is_unchanged(
    production: Production, error: Exception
) -> None:
    app = cli.Commands(first=None)

    @app.add
    def fail(stack: cli.Here) -> None:
        stack.changes.append("honeydue-1")
        raise error

    assert production
    with pytest.raises(SystemExit, match="4"):
        app([])


def test_the_version_is_the_newest_in_the_changelog(capsys: pytest.CaptureFixture[str]) -> None:
    assert cli.main(["--version"]) == 0
    newest = re.findall(r"(?m)^## (\d\S+)", Path("CHANGELOG.md").read_text())[0]
    assert capsys.readouterr().out == f"{newest}\n"
