"""Planning must grow no faster than the history. This counts steps, because time would vary."""

from __future__ import annotations

import sys
from itertools import count
from typing import Any

import pytest

from honeydue.config.commits import exclude_commits
from honeydue.config.loading.parsing import parse
from honeydue.release.planning import targets
from honeydue.release.report.summary import summarize
from tests.support.releases import FIRST, Production, after, edited


def history_of(length: int, shape: str) -> Production:
    history = after({}, {"release": "bbbbbbb", "secrets.SECRET_KEY": "k" * 60}).history
    model, runs, parent = history.revisions[-1], [], None
    for number in range(1, length + 1):
        commit = f"{number:07}"
        fields: dict[str, Any] = {"number": number, "parent": parent, "release": 1 + number % 2}
        fields["commits"] = dict.fromkeys(model.commits, commit)
        fields["images"] = model.images | {"news": f"example.org/news@sha256:{number:064}"}
        if shape == "rollbacks" and number % 3 == 0:
            fields |= {"action": "rollback", "source": number - 2, "parent": number - 2}
        if shape == "failures" and number > length / 2:
            fields["status"] = "failed"
        else:
            parent = number
        runs.append(model.model_copy(update=fields))
    return Production(history.model_copy(update={"revisions": runs}))


def steps_to_plan(production: Production) -> int:
    """Count the lines that run in the modules which search the history."""
    lines = count()

    def trace(frame: Any, *_: object) -> Any:
        if frame.f_code.co_filename.endswith(
            ("commits.py", "history.py", "targets.py", "dangers.py")
        ):
            next(lines)
            return trace
        return None

    earlier = sys.gettrace()
    sys.settrace(trace)
    try:
        summarize(production.plan(edited(FIRST, {"release": "ccccccc"})))
        summarize(production.plan_rollback())
        targets.find_revision_with_other_code(production.history, production.history.kept[-1])
    finally:
        sys.settrace(earlier)
    return next(lines)


@pytest.mark.parametrize("shape", ["rotations", "rollbacks", "failures"])
def test_four_times_the_history_takes_at_most_four_times_the_steps(shape: str) -> None:
    short, long = (steps_to_plan(history_of(length, shape)) for length in (30, 120))
    assert long < 4.2 * short


def test_a_rollback_validates_each_release_once_however_many_revisions_it_undoes() -> None:
    def count_validations(length: int) -> int:
        history = history_of(length, "failures").history
        started = [run.model_copy(update={"has_started": True}) for run in history.revisions]
        production = Production(history.model_copy(update={"revisions": started}))
        plan = production.plan_rollback()
        calls = count()
        sys.setprofile(lambda frame, *_: frame.f_code is parse.__code__ and next(calls))
        try:
            summarize(plan)
        finally:
            sys.setprofile(None)
        return next(calls)

    assert count_validations(120) == count_validations(30) > 0


def test_commits_match_at_any_length_from_seven_digits() -> None:
    commits = ["aaaaaaa", "bbbbbbb12", "ccccccc12", "ddddddd"]
    others = ["aaaaaaa34", "bbbbbbb", "ccccccc34", "dddddd"]
    assert exclude_commits(commits, others) == {"ccccccc12", "ddddddd"}
