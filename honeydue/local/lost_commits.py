"""Finds the commits whose changes another commit lacks, even as rebased or squashed copies.

A commit is kept if the target has one with the same patch, or if merging it into some commit
between the merge base and the target changes nothing. Trying only the target would conflict once a
line is edited again, and trying all would be slow, so the most similar commits are tried too.
The functions raise CalledProcessError if git cannot compare the commits.
"""

import os
from contextlib import suppress
from heapq import nlargest
from pathlib import Path
from subprocess import CalledProcessError
from tempfile import TemporaryDirectory
from typing import Final

from honeydue.local.processes import run

# These limit the search for copies. A commit whose copy it does not find counts as lost.
_MOST_COMMITS: Final = 20
_MOST_FILES: Final = 100
_MOST_COPIES: Final = 3
# These override the operator's git configuration.
_LOG: Final = ("log", "--no-show-signature", "--no-follow", "--encoding=UTF-8", "--full-history")
_DIFF: Final = ("-U0", "--no-color", "--no-ext-diff", "--no-textconv", "--ignore-submodules=none")


def commits_beyond(folder: Path, commit: str, other: str, *options: str) -> list[str]:
    """Return `HASH SUBJECT` of the commits whose patches `other` does not have, newest first."""
    selection = ("--cherry-pick", "--left-only", "--topo-order", f"{commit}...{other}")
    return _git(folder, *_LOG, "--format=%h %s", *selection, *options).split("\n")[:-1]


def lost_commits(folder: Path, running: str, target: str) -> list[str]:
    """Return those commits beyond `target` that change the folder, and that it has no copy of."""
    base = _git(folder, "merge-base", running, target).strip()
    if base.startswith(target) and (newer := commits_beyond(folder, running, base, "--no-merges")):
        return newer
    suspects = commits_beyond(folder, running, target, "--", ".")
    if not suspects:
        return []
    newest = [line.split()[0] for line in suspects[:_MOST_COMMITS]]
    own = _patches(folder, "--no-walk", running, *newest, "--")
    whole = set(_git(folder, "diff", *_DIFF, base, running, "--").split("\n"))
    files = _changed_files(folder, base, running, target)
    later = _patches(folder, "--ancestry-path", f"{base}..{target}", "--", *files) if files else {}

    def similar_to(patch: set[str]) -> list[str]:
        return nlargest(_MOST_COPIES, later, key=lambda commit: len(later[commit] & patch))

    likely = [target, base, *similar_to(whole)]
    merges = [(into, commit) for commit in own for into in {*likely, *similar_to(own[commit])}]
    kept = _without_effect(folder, merges)
    lost = set(_git(folder, "rev-list", "--abbrev-commit", running, "--not", target, *kept).split())
    lost -= {commit for commit in own if not own[commit]}  # A clean merge changes nothing itself.
    return [line for line in suspects if line.split()[0] in lost]


def _patches(folder: Path, *selection: str) -> dict[str, set[str]]:
    """Return the lines of each commit's patch."""
    log = _git(folder, *_LOG, "--cc", "--root", *_DIFF, "--format=%x00%h", *selection)
    entries = [entry.split("\n") for entry in f"\n{log}".split("\n\0")[1:]]
    return {commit: set(lines) - {""} for commit, *lines in entries}


def _changed_files(folder: Path, base: str, running: str, target: str) -> list[str]:
    """Return pathspecs for the files that `running` has changed, also under their new names."""
    diff = ("diff-tree", "-r", "-z", "-M")
    files = _git(folder, *diff, "--name-only", base, running).split("\0")[:-1][:_MOST_FILES]
    renames = _git(folder, *diff, "--name-status", "--diff-filter=R", base, target).split("\0")
    files += [new for old, new in zip(renames[1::3], renames[2::3], strict=True) if old in files]
    return [f":(top,literal){file}" for file in files]


def _without_effect(folder: Path, merges: list[tuple[str, str]]) -> set[str]:
    """Try each (into, commit). Return the commits of the clean merges that change nothing."""
    trees = _git(folder, "rev-parse", *(f"{into}^{{tree}}" for into, _ in merges)).split()
    objects = folder / _git(folder, "rev-parse", "--git-path", "objects").removesuffix("\n")
    command = ("merge-tree", "--stdin", "--no-messages", "--allow-unrelated-histories")
    lines, results = "".join(f"{into} {commit}\n" for into, commit in merges), ""
    with TemporaryDirectory() as scratch:  # The merges' objects must stay out of the repository.
        Path(scratch, "info").mkdir()
        Path(scratch, "info/alternates").write_bytes(bytes(objects.resolve()))
        with suppress(CalledProcessError):  # It needs git 2.39.
            results = _git(folder, *command, stdin=lines, GIT_OBJECT_DIRECTORY=scratch)
    outcomes = zip(merges, trees, results.split("\0\0"), strict=False)
    return {commit for (_, commit), tree, result in outcomes if result == f"1\0{tree}"}


def _git(folder: Path, *arguments: str, stdin: str = "", **variables: str) -> str:
    done = run("git", "-C", str(folder), *arguments, stdin=stdin.encode(), variables=variables)
    done.check_returncode()
    return os.fsdecode(done.stdout)
