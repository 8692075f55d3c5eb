"""What `make rehearse` shows when Pulumi fails. tests/production shows the rest."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from rehearsal import tour
from rehearsal.home import Home, RehearsalError

PULUMI = """#!/bin/sh
for word; do
  case "$word" in --event-log=*) echo '{event}' >"${{word#*=}}" ;; esac
done
echo "error: the stack is locked"
exit 255
"""
FAILED = {"diagnosticEvent": {"severity": "error", "message": "<{%reset%}>no cx33 is left"}}


@pytest.mark.parametrize(
    ("event", "essence"), [(FAILED, "no cx33 is left"), ({}, "error: the stack is locked")]
)
def test_a_failure_shows_the_cause_and_where_the_whole_text_is(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, event: dict[str, object], essence: str
) -> None:
    """The cause of a resource's failure is an event; the CLI's own is in its text only."""
    home = Home(tmp_path / "home")
    home.logs.mkdir(parents=True)
    program = tmp_path / "pulumi"
    program.write_text(PULUMI.format(event=json.dumps(event)))
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    with pytest.raises(RehearsalError) as error:
        list(tour.pulumi(home, "up"))
    assert str(error.value).startswith(f"`pulumi up` failed:\n\n  {essence}\n\n")
    assert f"{home.logs}/pulumi.log" in str(error.value)
    assert "error: the stack is locked" in (home.logs / "pulumi.log").read_text()
