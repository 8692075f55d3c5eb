"""Reads patches from git, as the changed lines of each file and their positions.

The functions raise CalledProcessError if git fails.
"""

import os
import re
from ast import literal_eval
from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

from honeydue.local.processes import run

LOG: Final = ("log", "--no-show-signature", "--no-follow", "--encoding=UTF-8", "--full-history")
"""`git log`, with options that override the operator's git configuration."""
_PATCH: Final = (
    "--format=%x00%H %P%x00%h %s",
    "--unified=0",
    "--inter-hunk-context=0",
    "--histogram",
    "--find-renames",
    "--full-index",
    "--relative",
    "--no-prefix",
    "--no-color",
    "--no-ext-diff",
    "--no-textconv",
    "--submodule=short",
    "--ignore-submodules=none",
)
_MOST_PATHS: Final = 1000
"""More paths might not fit on a command line, so git then compares every file."""


class Hunk(NamedTuple):
    """Adjacent changed lines. In the new file, they lie between the offsets `start` and `end`."""

    start: int
    end: int
    added: Counter[str]
    removed: Counter[str]

    def touches(self, other: "Hunk") -> bool:
        """Return True if the two hunks overlap or are adjacent in the new file."""
        return self.start <= other.end and other.start <= self.end


@dataclass(frozen=True)
class FileChange:
    """What a patch does to one file. A path is empty on the side where the file does not exist."""

    old_path: str
    new_path: str
    sets_mode: bool
    old_blob: str
    """The hash of the old content, or "" if the content does not change."""
    is_binary: bool
    hunks: list[Hunk]

    @property
    def paths(self) -> set[str]:
        return {self.old_path, self.new_path} - {""}

    @property
    def is_opaque(self) -> bool:
        """Whether the content changes in a way that lines do not show, as a binary file does."""
        return bool(self.old_blob) and not self.hunks


Patch = list[FileChange]


class Commit(NamedTuple):
    """A commit with its own change. `title` is its short hash and its subject."""

    hash: str
    parents: list[str]
    title: str
    patch: Patch

    @property
    def paths(self) -> set[str]:
        paths: set[str] = set()
        for change in self.patch:
            paths.update(change.paths)
        return paths


def read_commits(folder: Path, tip: str, *, beyond: str) -> list[Commit]:
    """Return the commits of `tip` that `beyond` does not have, newest first.

    A patch covers only the folder. The patch of a merge is what its author has changed in git's
    automatic result, so that of a clean merge is empty.
    """
    options = ("--topo-order", "--root", "--diff-merges=remerge", *_PATCH)
    return _parse_log(run_git(folder, *LOG, *options, f"{beyond}..{tip}", "--"))


def read_patches(
    folder: Path, sources: Sequence[str], commit: str, paths: Collection[str]
) -> list[Patch]:
    """Return the patch from each source to `commit`, for these paths. Hashes must be complete."""
    pathspecs = [f":(literal){path}" for path in paths] if len(paths) <= _MOST_PATHS else []
    pairs = "".join(f"{commit} {source}\n" for source in sources)
    log = run_git(
        folder, "diff-tree", "--stdin", "--always", *_PATCH, "--", *pathspecs, stdin=pairs
    )
    return [entry.patch for entry in _parse_log(log)]


def run_git(folder: Path, *arguments: str, stdin: str = "") -> str:
    """Run git in the folder, and return its output. Raises CalledProcessError if it fails."""
    command = ("git", "-C", str(folder), "-c", "core.quotePath=true", *arguments)
    done = run(*command, stdin=stdin.encode(), variables={"GIT_DIFF_OPTS": ""})
    done.check_returncode()
    return os.fsdecode(done.stdout)


def _parse_log(log: str) -> list[Commit]:
    commits = []
    for entry in f"\n{log}".split("\n\0")[1:]:
        heading, *files = entry.split("\ndiff --git ")
        hashes, _, title = heading.partition("\n")[0].partition("\0")
        commit, *parents = hashes.split()
        commits.append(Commit(commit, parents, title, [_parse_file(text) for text in files]))
    return commits


def _parse_file(text: str) -> FileChange:
    """Parse what follows `diff --git `."""
    header, *hunk_texts = text.split("\n@@ ")

    def find(pattern: str) -> str:
        match = re.search(f"\n{pattern}", header)
        return match[1] if match else ""

    twice = header.partition("\n")[0]  # Unless the file is renamed, this is `PATH PATH`.
    path = twice[: len(twice) // 2]
    old_path = "" if find("(new file) mode") else find("rename from (.*)") or path
    new_path = "" if find("(deleted file) mode") else find("rename to (.*)") or path
    hunks = [_parse_hunk(hunk_text) for hunk_text in hunk_texts]
    return FileChange(
        old_path=_unquote(old_path),
        new_path=_unquote(new_path),
        sets_mode=bool(find("(new|new file) mode")),
        old_blob=find(r"index (\w+)"),
        is_binary=bool(find("(Binary files) ")),
        hunks=[hunk for hunk in hunks if hunk.added or hunk.removed],
    )


def _parse_hunk(text: str) -> Hunk:
    """Parse what follows `@@ `, such as `-3,2 +3 @@` and the changed lines."""
    header, *lines = text.split("\n")
    added = Counter(line[1:] for line in lines if line.startswith("+"))
    removed = Counter(line[1:] for line in lines if line.startswith("-"))
    number = int(header.split()[1].partition(",")[0])
    start = number - 1 if added else number  # Without added lines, git gives the line before.
    # A last line that only gains or loses its line break is on both sides, and is no change.
    return Hunk(start, start + added.total(), added - removed, removed - added)


def _unquote(path: str) -> str:
    """Return a path from git's output without its quotes and escapes.

    Git quotes an unusual path with the escapes of C, which are those of Python's bytes.
    """
    return os.fsdecode(literal_eval(f"b{path}")) if path.startswith('"') else path
