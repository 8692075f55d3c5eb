"""Random histories from ordinary git habits, in which it is known what a deploy would lose.

The application has slots: a handler's guard, log line and limit, a logo, and a script's mode. Each
edit sets one slot and gets a number, which follows it through every copy that git makes.
"""

from __future__ import annotations

import random
import subprocess
from collections import defaultdict
from copy import deepcopy
from dataclasses import dataclass, field
from itertools import count, permutations
from pathlib import Path
from typing import NamedTuple

import pytest

from honeydue.local.lost_commits import find_missing
from tests.support import sampling
from tests.support.commits import Repository

HANDLERS = {"tasks.go": ("list", "create"), "users.go": ("show",)}
PARTS = ("guard", "log", "limit")
SLOTS = [f"{name} {part}" for names in HANDLERS.values() for name in names for part in PARTS]
SLOTS += ["logo", "mode"]
GUARD = "requireAuth(c)"
HABITS = ["commit"] * 5 + ["amend", "revert", "squash", "squash", "rebase", "cherry-pick", "merge"]


class Edit(NamedTuple):
    number: int
    effect: int
    """Edits that replace the same value with the same other one share this, on any branch."""


@dataclass
class Branch:
    known: set[Edit] = field(default_factory=set)
    """The edits that it has received, in any form."""
    newest: dict[str, Edit] = field(default_factory=dict)
    """The edit that has given each slot its value."""
    tip: dict[str, Edit] = field(default_factory=dict)
    """The edits of its last commit, if that is an ordinary one."""
    values: dict[str, str] = field(default_factory=dict)
    commit: str = ""
    parent: Branch | None = None
    """What it was before that ordinary commit. An amend starts again from there."""

    def judge(self, running: Branch) -> str:
        """Return what becomes of the running edits: "kept", "lost", or knowingly "edited" again."""
        truth = "kept"
        for slot, edit in running.newest.items():
            if running.values[slot] == self.values[slot]:
                continue
            has_received_it = any(own.effect == edit.effect for own in self.known)
            is_behind = slot not in self.newest or self.newest[slot] in running.known
            if is_behind or not has_received_it:
                return "lost"
            truth = "edited"
        return truth


class Developer:
    def __init__(self, folder: Path, seed: int) -> None:
        self.app, self.random, self.numbers = Repository(folder), random.Random(seed), count(1)
        values = {slot: self.random.choice(("", self.invent(slot))) for slot in SLOTS}
        self.write(values)
        self.branches = {"main": Branch(values=values, commit=self.app.commit("Begin"))}
        self.effects: dict[tuple[str, int, str], int] = {}
        self.releases: list[tuple[Branch, str]] = []
        """What a branch was when it was copied, or rewritten, and the branch that continues it."""

    def invent(self, slot: str) -> str:
        if slot.endswith("guard"):
            return GUARD
        return (
            "executable"
            if slot == "mode"
            else f"{slot.rsplit(maxsplit=1)[-1]}({next(self.numbers)})"
        )

    def write(self, values: dict[str, str]) -> None:
        for file, names in HANDLERS.items():
            lines = []
            for name in names:
                lines.append(f"func {name}() {{")
                for part in PARTS:
                    lines += [values[f"{name} {part}"], f"// {name} {part}"]
                lines.append("}")
            (self.app.folder / file).write_text("".join(f"{line}\n" for line in lines if line))
        (self.app.folder / "logo").write_text(f"\0{values['logo']}")
        (self.app.folder / "run").touch()
        (self.app.folder / "run").chmod(0o755 if values["mode"] else 0o644)

    def read(self) -> dict[str, str]:
        values = {"logo": (self.app.folder / "logo").read_text()[1:]}
        values["mode"] = "executable" if (self.app.folder / "run").stat().st_mode & 0o100 else ""
        for file in HANDLERS:
            value = ""
            for line in (self.app.folder / file).read_text().splitlines():
                if line.startswith("// "):
                    values[line[3:]], value = value, ""
                elif line[-1] not in "{}":
                    value = line
        return values

    def try_git(self, *words: str) -> bool:
        done = subprocess.run(
            ["git", *words], cwd=self.app.folder, capture_output=True, check=False
        )
        return done.returncode == 0

    def take_step(self) -> None:
        if len(self.branches) == 1 or self.random.random() < 0.1:
            source = self.random.choice(list(self.branches))
            self.app.git("branch", name := f"branch{len(self.branches)}", source)
            self.branches[name] = deepcopy(self.branches[source])
        name, other = self.random.sample(list(self.branches), 2)
        habit = self.random.choice(HABITS)
        self.app.git("switch", "--quiet", name)
        own = self.branches[name]
        if habit in ("amend", "rebase"):
            self.releases.append((deepcopy(own), name))
        if habit in ("commit", "amend"):
            self.edit(own, amend=habit == "amend" and bool(own.tip))
        elif habit == "revert":
            if own.tip and self.try_git("revert", "--no-edit", "HEAD"):
                self.record_edits(own)
        else:
            self.releases.append((deepcopy(self.branches[other]), name))
            self.copy(habit, name, other)
        own.commit = self.app.head

    def edit(self, own: Branch, *, amend: bool) -> None:
        values = dict(own.values)
        for slot in self.random.sample(SLOTS, self.random.choice((1, 1, 2, 3))):
            choices = [value for value in ("", self.invent(slot)) if value != values[slot]]
            values[slot] = self.random.choice(choices)
        self.write(values)
        self.app.commit(f"Edit {next(self.numbers)}", *(["--amend"] if amend else []))
        if amend and own.parent:
            own.known, own.newest, own.values = (
                own.parent.known,
                own.parent.newest,
                own.parent.values,
            )
        self.record_edits(own)

    def record_edits(self, own: Branch) -> None:
        """Number what the last commit has changed."""
        own.parent = Branch(set(own.known), dict(own.newest), values=own.values)
        values, edits = self.read(), {}
        for slot, value in values.items():
            if value != own.values[slot]:
                number = next(self.numbers)
                replaced = own.newest[slot].effect if slot in own.newest else 0
                edits[slot] = Edit(number, self.effects.setdefault((slot, replaced, value), number))
        own.known |= set(edits.values())
        own.newest |= edits
        own.tip, own.values = edits, values

    def copy(self, habit: str, name: str, other: str) -> None:
        """Bring in the other branch, or its last commit. A conflict makes the developer give up."""
        own, source, before = self.branches[name], self.branches[other], self.app.head
        if habit == "cherry-pick":
            is_done = bool(source.tip) and self.try_git("cherry-pick", other)
        elif habit == "squash":
            is_done = self.try_git("merge", "--squash", other)
            is_done = is_done and self.try_git("commit", "--message", f"Squash {other}")
        else:
            is_done = self.try_git(habit, other, *(["--no-edit"] if habit == "merge" else []))
        if not is_done:
            self.try_git("rebase", "--abort")
            self.app.git("reset", "--quiet", "--hard", before)
            return
        values = self.read()
        edits = source.tip if habit == "cherry-pick" else source.newest
        for slot, edit in edits.items():
            if values[slot] != own.values[slot]:
                own.newest[slot] = edit
        own.known |= set(source.tip.values()) if habit == "cherry-pick" else source.known
        own.tip, own.values = {}, values

    def list_deploys(self) -> list[tuple[Branch, Branch]]:
        """Return pairs of what runs and a target, of which neither is the other's ancestor."""
        pairs = [(running, self.branches[name]) for running, name in self.releases]
        pairs += permutations(list(self.branches.values())[:2])
        deploys = {}
        for running, target in pairs:
            commits = f"{running.commit}...{target.commit}"
            if "0" not in self.app.git("rev-list", "--count", "--left-right", commits).split():
                deploys[commits] = (running, target)
        return list(deploys.values())


@pytest.mark.simulation
@pytest.mark.sampled
def test_no_loss_is_missed_and_most_kept_changes_pass(tmp_path: Path) -> None:
    seeds: dict[tuple[str, str], list[str]] = defaultdict(list)
    for seed in sampling.seeds(40):
        developer = Developer(tmp_path / str(seed), seed)
        for _ in range(developer.random.randint(6, 16)):
            developer.take_step()
        for running, target in developer.list_deploys():
            missing = find_missing(developer.app.folder, running.commit, target.commit)
            verdict = "lost" if missing else "kept"
            truth = target.judge(running)
            seeds[truth, verdict].append(f"{seed}: {running.commit}...{target.commit}")

    print("By truth and verdict:", {outcome: len(cases) for outcome, cases in seeds.items()})
    assert not seeds["lost", "kept"], "a loss is missed"
    assert len(seeds["kept", "kept"]) > 10 * len(seeds["kept", "lost"])
    assert seeds["lost", "lost"]
