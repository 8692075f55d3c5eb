"""Suggested steps as data, and how they are printed."""

from collections.abc import Sequence
from dataclasses import dataclass

from honeydue.errors import NEXT_LINE


@dataclass(frozen=True)
class Step:
    """Something that the operator can do. `purpose` introduces `command`, as in `to resume it`."""

    purpose: str
    command: str = ""

    def __str__(self) -> str:
        if self.purpose and self.command:
            return f"{self.purpose}: {self.command}"
        return self.purpose or self.command


@dataclass(frozen=True)
class Advice:
    """The steps that lead towards a healthy production. Take the first, unless it is a decision."""

    steps: Sequence[Step] = ()
    is_decision: bool = False
    """True if no step is safe to take without thought, so the operator must choose one."""

    def render(self, after: str = "") -> str:
        """Format the advice as the text of a `fix:`. `after` is an error's own fix, if any."""
        lines = [after]
        if self.is_decision and len(self.steps) > 1:
            lines.append("choose one of these:")
        lines += map(str, self.steps)
        return NEXT_LINE.join(line for line in lines if line)
