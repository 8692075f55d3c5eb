"""Every fix is a list of steps, and this module is the only one that turns steps into text.

    fix = advise(Step("to see why", suggest.ops("status")), rerun("correct the cause, then"))

Code that adds to a fix, or depends on one, works with the steps. The heartbeat's pod imports this
module too, so it needs only the standard library.
"""

from collections.abc import Iterable
from dataclasses import KW_ONLY, dataclass, replace
from itertools import groupby
from typing import Final

_LABEL: Final = "\n  fix: "
_NEXT_LINE: Final = "\n       "
"""Aligns the further steps under the first."""


@dataclass(frozen=True, order=True)
class Step:
    """Something that the operator can do. `purpose` introduces `command`, as in `to resume it`."""

    purpose: str
    command: str = ""
    _: KW_ONLY
    is_choice: bool = False
    """True if the step is not safe to take without thought, so the operator must choose it."""
    reruns: str = ""
    """What the operator should run again after `purpose`, if anything. See `rerun`."""
    how: str = ""
    """The rest of the sentence after that, with the space or punctuation that begins it."""

    def __str__(self) -> str:
        text = self.purpose
        if self.reruns:
            text = f"{text} rerun {self.reruns}{self.how}".lstrip()
        return f"{text}: {self.command}" if text and self.command else text or self.command


Fix = tuple[Step, ...]
"""The steps that resolve a problem. Take the first, unless it is a choice."""
Part = str | Step | Iterable[Step]
"""A part of a fix. A string is one step, which is printed as it is."""


def advise(*parts: Part) -> Fix:
    """Return the fix that has these parts in this order. An empty string adds no step."""
    steps: list[Step] = []
    for part in parts:
        if isinstance(part, Step):
            steps.append(part)
        elif not isinstance(part, str):
            steps += part
        elif part:
            steps.append(Step(part))
    return tuple(steps)


class FixField:
    """A field of a dataclass that accepts any `Part`, and holds it as a `Fix`. It may be omitted.

    See https://docs.python.org/3/library/dataclasses.html#descriptor-typed-fields.
    """

    def __set_name__(self, _owner: type, name: str) -> None:
        self._name = name

    def __get__(self, instance: object, _owner: type) -> Fix:
        fix: Fix = () if instance is None else vars(instance)[self._name]
        return fix

    def __set__(self, instance: object, part: Part) -> None:
        vars(instance)[self._name] = advise(part)


def choices(*parts: Part) -> Fix:
    """Return a fix of which the operator must choose one step."""
    return tuple(replace(step, is_choice=True) for step in advise(*parts))


def rerun(first: str = "", how: str = "", *, command: str = "") -> Step:
    """Return the step that reads `FIRST rerun the command HOW`.

    It is a step of its own kind, because the code that fails may not know what has to be repeated.
    In an automatic rollback, that is the rollback, and not the deploy that the operator has typed.
    """
    space = " " if how[:1].isalnum() else ""
    return Step(first, command, reruns="the command", how=space + how)


def format_steps(fix: Fix) -> list[str]:
    """Return a line for each step, and a heading above several choices."""
    lines = []
    for is_choice, group in groupby(fix, key=lambda step: step.is_choice):
        steps = list(group)
        if is_choice and len(steps) > 1:
            lines.append("choose one of these:")
        lines += map(str, steps)
    return lines


def format_fix(fix: Fix) -> str:
    """Return the text that follows `fix:`."""
    return _NEXT_LINE.join(format_steps(fix))


def format_problem(what: str, *parts: Part) -> str:
    """Return the description of a problem, followed by its fix if it has one."""
    fix = advise(*parts)
    return what + _LABEL + format_fix(fix) if fix else what


def parse_fix(text: str) -> Fix:
    """Undo `format_fix`, for a fix that another process has printed. Each line is a step."""
    steps: list[Part] = []
    for line in text.split(_NEXT_LINE):
        first, is_a_rerun, how = line.partition(str(rerun()))
        steps.append(rerun(first.rstrip(), how) if is_a_rerun else line)
    return advise(*steps)


def parse_problem(text: str) -> tuple[str, Fix]:
    """Undo `format_problem`, for an error that Pulumi has passed on only as text."""
    what, _, fix = text.partition(_LABEL)
    return what, parse_fix(fix)
