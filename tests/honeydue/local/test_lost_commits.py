"""Each test begins on the branch `hotfix`, which runs, and ends with main as the target."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Any

import pytest

from honeydue.production.images.checkout import Checkout
from tests.support.commits import Repository

LINES = "".join(f"line {number}\n" for number in range(30))


@pytest.fixture
def app(tmp_path: Path) -> Repository:
    app = Repository(tmp_path / "a:b")
    app.commit("Begin", code=LINES)
    app.git("switch", "--create", "hotfix")
    app.commit("Try a fix", code=f"{LINES}try\n")
    app.commit("Fix it", code=f"{LINES}fixed\n")
    app.git("switch", "main")
    return app


def lost(app: Repository, folder: str = ".") -> list[str]:
    running, files = app.git("rev-parse", "--short=7", "hotfix"), set(app.folder.rglob("*"))
    found = Checkout(app.folder, {"honeydue:app": {"path": folder}}).lost(running, app.head)
    assert set(app.folder.rglob("*")) == files, "it writes nothing"
    assert found is not None
    return [line.partition(" ")[2] for line in found]


def squash(app: Repository) -> None:
    app.git("merge", "--squash", "hotfix")
    app.commit("Squash")


def test_only_the_commits_after_a_squash_are_lost(app: Repository) -> None:
    assert lost(app) == ["Fix it", "Try a fix"]
    squash(app)
    app.commit("Edit it again", code=f"{LINES}better\n")
    assert lost(app) == []
    app.git("switch", "hotfix")
    more = app.commit("Fix more", other="1")
    app.git("switch", "main")
    assert lost(app) == ["Fix more"]
    app.git("cherry-pick", more)
    assert lost(app) == []


def test_a_squash_is_found_in_a_renamed_file_and_from_a_subfolder(app: Repository) -> None:
    (app.folder / "src").mkdir()
    app.git("mv", "code", "src/code")
    app.commit("Move it")
    app.git("switch", "hotfix")
    app.commit("Add a file", **{"src/new": "1"})
    app.git("switch", "main")
    assert lost(app, "src") == ["Add a file"]
    squash(app)
    app.commit("Edit it again", **{"src/code": f"{LINES}better\n", "src/new": "2"})
    assert lost(app) == lost(app, "src") == []


@pytest.mark.parametrize("text", [f"{LINES}another fix\n", f"fixed\n{LINES}", "\0binary", None])
def test_a_conflict_or_the_same_line_elsewhere_keeps_nothing(app: Repository, text: Any) -> None:
    if text is None:
        app.git("rm", "code")
    app.commit("Fix it", **({"code": text} if text else {}))
    assert lost(app) == ["Fix it", "Try a fix"]


def test_a_running_revert_is_not_kept_by_a_branch_from_before_the_fault(app: Repository) -> None:
    app.git("branch", "side")
    app.commit("Break it", code=f"{LINES}broken\n")
    app.git("switch", "-C", "hotfix")
    app.git("revert", "--no-edit", "HEAD")
    app.git("switch", "side")
    app.commit("Add a title", code=f"title\n{LINES}")
    app.git("switch", "main")
    app.git("merge", "--no-edit", "side")
    assert lost(app) == ['Revert "Break it"']


def test_a_merge_is_lost_only_with_a_change_of_its_own(app: Repository) -> None:
    app.git("switch", "-C", "hotfix")
    app.git("switch", "main")
    app.commit("Add notes", notes="1")
    app.git("switch", "hotfix")
    app.git("merge", "--no-ff", "--no-edit", "main")
    app.git("switch", "main")
    assert lost(app) == []
    app.git("switch", "hotfix")
    app.commit("Merge and fix", "--amend", notes="2")
    app.git("switch", "main")
    assert lost(app) == ["Merge and fix"]


@pytest.mark.parametrize("is_squashed", [True, False])
def test_a_thousand_edits_of_the_file_need_few_merges(
    app: Repository, monkeypatch: pytest.MonkeyPatch, is_squashed: bool
) -> None:
    ends = [""] * 500 + ["fixed\n" * is_squashed] + ["better\n"] * 500
    script = "reset refs/heads/main\nfrom refs/heads/main^0\n"
    for number, end in enumerate(ends):
        text = f"edit {number}\n{LINES}{end}"
        script += "commit refs/heads/main\ncommitter a <a@b.c> 2000000000 +0000\ndata 0\n"
        script += f"M 644 inline code\ndata {len(text)}\n{text}\n"
    subprocess.run(
        ["git", "fast-import", "--quiet"], cwd=app.folder, input=script.encode(), check=True
    )
    inputs, real = [], subprocess.run
    monkeypatch.setattr(
        subprocess, "run", lambda *a, **k: inputs.append(k.get("input") or b"") or real(*a, **k)
    )

    assert lost(app) == ([] if is_squashed else ["Fix it", "Try a fix"])

    assert len(inputs) + b"".join(inputs).count(b"\n") < 50
