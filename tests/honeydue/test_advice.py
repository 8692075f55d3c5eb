"""How the steps of a fix are printed, and that no other module handles that text."""

import re
from dataclasses import replace
from functools import partial

import pytest

from honeydue.advice import Step, advise, choices, format_problem, parse_problem, rerun
from honeydue.config.models.base import Error
from honeydue.health.findings import Finding
from honeydue.health.urls import Verdict
from rehearsal.home import REPOSITORY


@pytest.mark.parametrize(
    ("step", "text"),
    [
        (Step("to see why", "ops status"), "to see why: ops status"),
        (Step("", "ops status"), "ops status"),
        (rerun(), "rerun the command"),
        (
            rerun("correct it, then", "with --force"),
            "correct it, then rerun the command with --force",
        ),
        (rerun(how="; it resumes"), "rerun the command; it resumes"),
        (rerun("run this, then", command="git pull"), "run this, then rerun the command: git pull"),
    ],
)
def test_a_step_is_one_line(step, text):
    assert str(step) == text


def test_a_heading_precedes_several_choices_but_not_a_single_one():
    text = format_problem("it failed", "look first", "", choices("roll back", "deploy a fix"))
    assert text.splitlines() == [
        "it failed",
        "  fix: look first",
        "       choose one of these:",
        "       roll back",
        "       deploy a fix",
    ]
    assert format_problem("it failed", choices("roll back")) == "it failed\n  fix: roll back"


@pytest.mark.parametrize("fix", [advise(), advise("one", "  indented"), choices("one", rerun())])
def test_an_error_from_another_process_is_printed_unchanged(fix):
    text = format_problem("it failed\n  | a log line", fix)
    assert format_problem(*parse_problem(text)) == text


def test_a_rerun_from_another_process_is_still_a_rerun():
    fix = advise(rerun("correct it, then", "with --force"), "or give up")
    assert parse_problem(format_problem("it failed", fix)) == ("it failed", fix)


def test_no_module_has_a_rerun_or_a_fix_as_text():
    """The automatic rollback can name its own command only in place of a `rerun` step."""
    found = []
    for file in (REPOSITORY / "honeydue").rglob("*.py"):
        for line in file.read_text().splitlines():
            is_code = '"""' not in line and not line.lstrip().startswith("#")
            if is_code and re.search(r'"[^"]*(rerun the command|\\n  fix: )', line):
                found.append(file.name)
    assert set(found) == {"advice.py"}


@pytest.mark.parametrize(
    "build", [partial(Finding, "api", "fails", "a cause"), partial(Error, (), "is wrong"), Verdict]
)
def test_whatever_holds_a_fix_converts_its_argument(build):
    step = Step("ops status")
    assert build().fix == build(fix="").fix == ()
    assert build(fix="ops status") == build(fix=step) == replace(build(), fix=[step])
    assert build(fix="ops status").fix == (step,)
