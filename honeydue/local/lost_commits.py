"""Finds the running commits that a target may lack, even as rebased or squashed copies.

A commit is kept if the target has its own change in the same place: the lines that it added, none
that it removed, and exactly its binary files and modes. It is also kept if one of the target's
commits had all that, and later commits have edited the change without undoing it.

What a later running commit has replaced is not required, because that commit is checked too. The
functions raise CalledProcessError if git cannot compare the commits.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from enum import Enum, auto
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from honeydue.local.patches import (
    LOG,
    Commit,
    FileChange,
    Hunk,
    Patch,
    read_commits,
    read_patches,
    run_git,
)


class _Kind(Enum):
    """How a version of the code differs from what a commit has done."""

    ABSENT = auto()
    """A line or a file that the commit added is not there."""
    BACK = auto()
    """A line, a file, a mode or a binary content that the commit removed is there."""
    OTHER = auto()
    """The place of the change is not as the commit has left it."""
    INSTEAD = auto()
    """Another line is where an added one is absent. This only explains that absence."""


class _Difference(NamedTuple):
    kind: _Kind
    path: str
    offset: int = 0
    line: str | None = None
    """None if the difference concerns the whole file."""


class _State(Enum):
    """What a version of the code has of a commit's change."""

    COMPLETE = auto()
    EDITED = auto()
    UNDONE = auto()


def commits_beyond(folder: Path, commit: str, other: str, *options: str) -> list[str]:
    """Return `HASH SUBJECT` of the commits whose patches `other` does not have, newest first."""
    selection = ("--cherry-pick", "--left-only", "--topo-order", f"{commit}...{other}")
    return run_git(folder, *LOG, "--format=%h %s", *selection, *options).split("\n")[:-1]


def find_missing(folder: Path, running: str, target: str) -> list[str]:
    """Return `HASH SUBJECT` of the commits of `running` that `target` may lack, newest first.

    Only commits that change the folder count. But if `target` is an ancestor of `running`, every
    later commit except merges counts, whichever files it changes.
    """
    base = run_git(folder, "merge-base", running, target).strip()
    if base.startswith(target) and (newer := commits_beyond(folder, running, base, "--no-merges")):
        return newer
    running, target = run_git(folder, "rev-parse", running, target).split()
    commits = read_commits(folder, running, beyond=target)
    target_commits = read_commits(folder, target, beyond=running)
    comparison = _Comparison(folder, running, target, commits, target_commits)

    missing = []
    missing_paths: set[str] = set()
    for commit in commits:
        if not comparison.is_kept(commit):
            missing.append(commit.title)
            missing_paths |= commit.paths
        elif commit.paths & missing_paths and comparison.is_undone(commit):
            # A commit that a missing one has replaced is not required, but belongs in the list.
            missing.append(commit.title)
    return missing


class _Comparison:
    """Judges the commits that only `running` has, against those that only `target` has."""

    def __init__(
        self,
        folder: Path,
        running: str,
        target: str,
        commits: list[Commit],
        target_commits: list[Commit],
    ) -> None:
        self._folder, self._running, self._target = folder, running, target
        self._commits, self._target_commits = commits, target_commits
        self._renames = _list_renames([*commits, *target_commits])
        self._renamed_in_target = {change.old_path for change in _list_renames(target_commits)}
        self._is_squash: dict[str, bool] = {}

    def is_kept(self, commit: Commit) -> bool:
        """Return True on evidence that the target has the commit's change.

        If the target has edited that place, its newest commit that has or undoes the change
        decides.
        """
        if len(commit.parents) > 2:  # Git does not show what such a merge itself has changed.
            return False
        for change in commit.patch:
            if not change.new_path and change.old_path in self._renamed_in_target:
                return False  # The deleted file may live on under its new name.
        (state,) = self._find_states(commit, [self._target])
        if state != _State.EDITED:
            return state == _State.COMPLETE

        states = self._find_states(commit, [other.hash for other in self._related])
        for other, state in zip(self._related, states, strict=True):
            if state == _State.UNDONE:
                return False
            if state == _State.COMPLETE and self._is_copy(other, commit):
                return True
        return False

    def is_undone(self, commit: Commit) -> bool:
        """Return True if the target is without the change, including what no longer runs."""
        return self._find_states(commit, [self._target], whole=True) == [_State.UNDONE]

    @cached_property
    def _related(self) -> list[Commit]:
        """The target's commits that repeat an edit of a running commit, newest first."""
        edits = self._list_edits(self._commits)
        return [other for other in self._target_commits if self._list_edits([other]) & edits]

    def _is_copy(self, other: Commit, commit: Commit) -> bool:
        """Return True if `other`, which has the commit's change, has it from that commit.

        Code from before a fault also has the change that removes the fault. So `other` must repeat
        an edit of the commit, or else bring everything that runs, as a squash does.
        """
        if self._list_edits([other]) & self._list_edits([commit]):
            return True
        if other.hash not in self._is_squash:
            has_all = self._has_all(other.hash)
            self._is_squash[other.hash] = has_all and not all(map(self._has_all, other.parents))
        return self._is_squash[other.hash]

    def _has_all(self, version: str) -> bool:
        return all(
            self._find_states(commit, [version]) == [_State.COMPLETE] for commit in self._commits
        )

    def _find_states(
        self, commit: Commit, versions: list[str], *, whole: bool = False
    ) -> list[_State]:
        """Return what each version has of the commit's change.

        Only the part that still runs is required, unless `whole` is set.
        """
        if not commit.patch:
            return [_State.COMPLETE for _ in versions]
        paths = self._add_other_names(commit.paths)
        sources = [self._running, *versions]
        patches = read_patches(self._folder, sources, commit.hash, paths)
        replaced, *differences = (_compare(commit.patch, patch) for patch in patches)
        if whole:
            replaced.clear()
        additions = _list_additions(commit.patch) - replaced
        return [_judge_change(found - replaced, additions) for found in differences]

    def _list_edits(self, commits: Iterable[Commit]) -> set[tuple[str, str]]:
        """Return each changed file with each line that is added to it or removed, as in a patch.

        A change that lines do not show is listed as an empty line.
        """
        edits = set()
        for commit in commits:
            for change in commit.patch:
                path = min(self._add_other_names(change.paths))
                if change.sets_mode or not change.hunks:
                    edits.add((path, ""))
                for hunk in change.hunks:
                    edits |= {(path, f"+{line}") for line in hunk.added if _has_words(line)}
                    edits |= {(path, f"-{line}") for line in hunk.removed if _has_words(line)}
        return edits

    def _add_other_names(self, paths: set[str]) -> set[str]:
        """Return these paths, and every name that their files have had on either side."""
        names = set(paths)
        for change in self._renames:
            if change.paths & paths:
                names |= change.paths
        return paths if names == paths else self._add_other_names(names)


def _list_renames(commits: Iterable[Commit]) -> list[FileChange]:
    """Return the changes in these commits that rename a file."""
    renames: list[FileChange] = []
    for commit in commits:
        renames += [change for change in commit.patch if len(change.paths) == 2]
    return renames


def _has_words(line: str) -> bool:
    """Return True if the line has a letter or a digit.

    Blank lines and brackets occur in any edit, so they do not show where it comes from.
    """
    return any(map(str.isalnum, line))


def _list_additions(patch: Patch) -> Counter[_Difference]:
    """Return the differences of a version that has nothing of what the patch adds."""
    additions: Counter[_Difference] = Counter()
    for change in patch:
        if not change.old_path:
            additions[_Difference(_Kind.ABSENT, change.new_path)] = 1
        for hunk in change.hunks:
            for line, count in hunk.added.items():
                additions[_Difference(_Kind.ABSENT, change.new_path, hunk.start, line)] = count
    return additions


def _judge_change(differences: Counter[_Difference], additions: Counter[_Difference]) -> _State:
    """Return whether a commit's change is complete, edited or undone in another version.

    A change is undone if something that it removed is back, or all that it added is deleted.
    """
    kinds = {difference.kind for difference in differences}
    if kinds <= {_Kind.INSTEAD}:
        return _State.COMPLETE
    for difference in differences:
        if difference.kind == _Kind.BACK and (
            difference.line is None or _has_words(difference.line)
        ):
            return _State.UNDONE
    is_replaced = _Kind.OTHER in kinds or _Kind.INSTEAD in kinds
    is_deleted = bool(additions) and additions <= differences and not is_replaced
    return _State.UNDONE if is_deleted else _State.EDITED


def _compare(original: Patch, remaining: Patch) -> Counter[_Difference]:
    """Return where a version differs from a commit's own change.

    `remaining` is the patch from that version to the commit. Both patches end in the commit's
    files, so their positions are comparable: what the version lacks is in both, in the same place.
    """
    by_path = {change.new_path: change for change in remaining}
    vacated = {change.old_path for change in remaining if change.old_path != change.new_path}
    differences: Counter[_Difference] = Counter()
    for change in original:
        if change.old_path not in ("", change.new_path) and change.old_path in vacated:
            differences[_Difference(_Kind.BACK, change.old_path)] += 1
        if change.new_path and change.new_path in by_path:
            differences.update(_compare_file(change, by_path[change.new_path]))
    return differences


def _compare_file(original: FileChange, remaining: FileChange) -> Iterator[_Difference]:
    path = original.new_path
    is_new_name = original.old_path != path
    if not remaining.old_path or (is_new_name and remaining.old_path != path):
        yield _Difference(_Kind.ABSENT, path)
    if remaining.old_path and original.sets_mode and remaining.sets_mode:
        yield _Difference(_Kind.BACK, path)
    if remaining.old_path and original.old_blob and remaining.old_blob:
        if original.is_opaque and original.old_blob == remaining.old_blob:
            yield _Difference(_Kind.BACK, path)
        if original.is_opaque or remaining.is_binary:
            yield _Difference(_Kind.OTHER, path, line=remaining.old_blob)
    for hunk in original.hunks:
        for kind, lines in _compare_hunk(hunk, remaining.hunks):
            for line in lines.elements():
                yield _Difference(kind, path, hunk.start, line)


def _compare_hunk(original: Hunk, remaining: list[Hunk]) -> Iterator[tuple[_Kind, Counter[str]]]:
    """Yield the lines in which a version differs from one hunk of a commit."""
    lacking: Counter[str] = Counter()
    surplus: Counter[str] = Counter()
    for hunk in filter(original.touches, remaining):
        lacking += hunk.added
        surplus += hunk.removed
    absent, neighbours = lacking & original.added, lacking - original.added
    yield _Kind.ABSENT, absent
    yield _Kind.BACK, surplus & original.removed

    if not original.added:
        # Only the lines around a plain removal show its place. Other lines there may be the removed
        # ones, edited.
        yield _Kind.ABSENT, neighbours
        yield _Kind.OTHER, surplus - original.removed
        return
    # Lines beside a complete addition do no harm, as after a conflict that kept both sides.
    if absent:
        yield _Kind.INSTEAD, surplus - original.removed
    # If a neighbour has moved, git may have matched the added lines with others of the same text.
    moved = [line for line in neighbours if any(line in hunk.removed for hunk in remaining)]
    yield _Kind.OTHER, Counter(moved)
