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
    """Return the subject of each running commit that the target may lack."""
    running, files = app.git("rev-parse", "--short=7", "hotfix"), set(app.folder.rglob("*"))
    found = Checkout(app.folder, {"honeydue:app": {"path": folder}}).missing(running, app.head)
    assert set(app.folder.rglob("*")) == files, "it writes nothing"
    assert found is not None
    return [line.partition(" ")[2] for line in found]


def start(app: Repository, **files: str) -> None:
    """Commit these files to main, and begin the hotfix again from there."""
    app.commit("Prepare", **files)
    app.git("switch", "-C", "hotfix")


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
    assert "Fix it" in lost(app)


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
def test_a_thousand_edits_of_the_file_need_few_comparisons(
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

    assert lost(app) == ([] if is_squashed else ["Fix it"])

    assert len(inputs) + b"".join(inputs).count(b"\n") < 50


def test_a_commit_that_a_missing_one_has_replaced_is_listed_too(
    app: Repository,
) -> None:
    app.commit("Add a title", code=f"title\n{LINES}")
    assert lost(app) == ["Fix it", "Try a fix"]
    app.commit("Fix it another way", code=f"title\n{LINES}another fix\n")
    assert lost(app) == ["Fix it"]


@pytest.mark.parametrize("end", ["fixed\nmore\n", "more\nfixed\n", "fixed"])
def test_an_amend_or_a_conflict_that_kept_both_sides_passes(app: Repository, end: str) -> None:
    app.commit("Fix it, and more", code=LINES + end, other="1")
    assert lost(app) == []


@pytest.mark.parametrize("earlier", [{}, {"code": f"title\n{LINES}"}])
def test_a_hotfix_that_removes_its_branchs_own_code_does_not_cancel_out(
    app: Repository, earlier: dict[str, str]
) -> None:
    app.commit("Before the squash", **earlier)
    squash(app)
    app.git("switch", "hotfix")
    app.commit("Remove it", code=LINES)
    app.git("switch", "main")
    assert lost(app) == ["Remove it"]
    app.commit("Edit what was removed", code=f"{LINES}fixed, edited\n")
    assert lost(app) == ["Remove it"]


def test_a_squash_without_its_branchs_debug_line_may_be_edited_there(app: Repository) -> None:
    app.git("switch", "hotfix")
    app.commit("Add notes, and debug", code=f"debug\n{LINES}fixed\n", notes="1")
    app.commit("Stop debugging", code=f"{LINES}fixed\n")
    app.git("switch", "main")
    squash(app)
    app.commit("Add a title", code=f"title\n{LINES}better\n")
    assert lost(app) == []


def test_a_copy_that_is_reverted_does_not_keep_a_change_that_was_made_twice(
    app: Repository,
) -> None:
    start(app, limit="1\n")
    copies = [app.commit("Raise it", limit="2\n"), app.commit("Lower it", limit="1\n")]
    app.commit("Raise it again", limit="2\n")
    app.git("switch", "main")
    app.commit("Add notes", notes="1")
    app.git("cherry-pick", *copies)
    assert "Raise it again" in lost(app)


@pytest.mark.parametrize(
    ("before", "fixed", "target"),
    [
        pytest.param("a { x }", "a { auth x }", "a { x } b { auth y }", id="in another handler"),
        pytest.param("a { x }", "a { auth x }", "b { auth y } a { x }", id="in an earlier one"),
        pytest.param("a x auth b", "a auth x b", "a x auth b c", id="a swap"),
        pytest.param("a x y z auth", "a auth x y z", "c a x y z auth", id="a move"),
        pytest.param("a x b", "a \tx b", "a x b c", id="indentation"),
        pytest.param("a auth b", "a auth auth b", "c a auth b", id="a repeated line"),
        pytest.param("a log b w x y z", "a b w x y z", "w x y z a log b", id="a moved function"),
    ],
)
def test_a_line_counts_only_in_its_place(
    app: Repository, before: str, fixed: str, target: str
) -> None:
    start(app, code=before.replace(" ", "\n") + "\n")
    app.commit("Fix", code=fixed.replace(" ", "\n") + "\n")
    app.git("switch", "main")
    app.commit("Other work", code=target.replace(" ", "\n") + "\n")
    assert lost(app) == ["Fix"]


@pytest.mark.parametrize("name", ["file", 'a "b"\n\té*', "with space"])
@pytest.mark.parametrize("change", ["mode", "binary", "empty", "delete", "rename", "newline"])
def test_a_change_without_lines_is_compared_exactly(
    app: Repository, name: str, change: str
) -> None:
    start(app, **{name: "\0old" if change == "binary" else "old"})
    file = app.folder / name
    changes = {
        "mode": lambda: file.chmod(0o755),
        "binary": lambda: file.write_text("\0new"),
        "empty": file.with_name(f"{name}2").touch,
        "delete": file.unlink,
        "rename": lambda: file.rename(file.with_name(f"{name}2")),
        "newline": lambda: file.write_text("old\n"),
    }
    changes[change]()
    fix = app.commit("Fix")
    app.git("switch", "main")
    app.commit("Add notes", notes="1")
    assert lost(app) == ["Fix"]
    app.git("cherry-pick", fix)
    assert lost(app) == []


def test_a_deleted_file_is_not_gone_if_the_target_has_renamed_it(app: Repository) -> None:
    start(app)
    app.git("rm", "code")
    app.commit("Delete it")
    app.git("switch", "main")
    app.git("mv", "code", "moved")
    app.commit("Move it")
    assert lost(app) == ["Delete it"]


def test_the_operators_git_configuration_does_not_matter(
    app: Repository, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GIT_DIFF_OPTS", "--unified=9")
    settings = {"color.ui": "always", "diff.external": "false", "core.quotePath": "false"}
    for key, setting in settings.items():
        app.git("config", key, setting)
    app.commit("Add a title", code=f"title\n{LINES}")
    assert "Fix it" in lost(app)
    squash(app)
    assert lost(app) == []
