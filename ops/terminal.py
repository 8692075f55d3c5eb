"""What the operator sees: one table, one way to print a duration, one question."""

from __future__ import annotations

import getpass
import os
import sys
import time
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from typing import Final

from honeydue.clients.durations import duration
from honeydue.clients.log_lines import plain, sanitize
from honeydue.clients.urls import UrlAnswer
from honeydue.config.validators import Check, one_of
from honeydue.errors import OpsError

_COLORS: Final = {"red": 31, "green": 32, "yellow": 33, "bold": 1, "dim": 2}


def paint(text: str, color: str) -> str:
    """Colored on a terminal, plain elsewhere (https://no-color.org)."""
    if not sys.stdout.isatty() or "NO_COLOR" in os.environ:
        return text
    return f"\x1b[{_COLORS[color]}m{text}\x1b[0m"


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    return "\n".join(aligned([[paint(name, "bold") for name in head], *rows]))


def aligned(rows: Sequence[Sequence[str]]) -> list[str]:
    """A line for each row, its cells in columns."""
    widths = [max(len(plain(cell)) for cell in column) for column in zip(*rows, strict=True)]
    return [
        "  ".join(
            cell + " " * (width - len(plain(cell))) for cell, width in zip(row, widths, strict=True)
        ).rstrip()
        for row in rows
    ]


def say(text: str, color: str = "") -> None:
    """Prints at once. A terminal that was closed is no error: a rollback has to go on."""
    try:
        print(paint(text, color) if color else text, flush=True)
    except OSError:
        for stream in (1, 2):
            os.dup2(os.open(os.devnull, os.O_WRONLY), stream)


def note(text: str) -> None:
    """Prints beside the output of a command, which may go to a file or a pipe."""
    with suppress(OSError):
        print(text, file=sys.stderr, flush=True)


def report(error: Exception) -> None:
    """Its text may quote a server, which must not draw on the terminal."""
    if isinstance(error, OSError):  # a full disk, for example
        error = OpsError(str(error), "correct that, then run the same again")
    print("error:", "\n".join(map(sanitize, str(error).split("\n"))), file=sys.stderr)


def confirmed(question: str, *, yes: bool) -> bool:
    """`yes`: the operator has said so on the command line."""
    if yes:
        return True
    if not sys.stdin.isatty():
        raise OpsError("there is no terminal to ask on", "add --yes to go on without a question")
    return input(f"\n{question} [y/N] ").strip().lower() in ("y", "yes")


def ask(question: str, check: Check, default: str = "", *, hidden: bool = False) -> str:
    """Asks until `check` takes the answer."""
    print(f"\n{question}")
    usual = f"[{default}] " * bool(default)
    prompt = f"{'(nothing is shown) ' * hidden}{usual}> "
    while True:
        try:
            if sys.stdin.isatty():
                answer = getpass.getpass(prompt) if hidden else input(prompt)
            else:  # a file with one answer a line
                answer = input()
            return check(answer.strip() or default)
        except ValueError as error:
            print(f"  Not taken: it {error}.")
        except EOFError:
            raise OpsError(
                f"the input ended before an answer to: {question.splitlines()[0]}",
                "run it again; what was answered is kept",
            ) from None


def choose(question: str, options: Collection[str], usual: str = "") -> str:
    """Asks only when there is a choice, and the `usual` answer is none of the options."""
    if usual in options:
        return usual
    if len(options) == 1:
        return next(iter(options))
    return ask(f"{question} {', '.join(sorted(options))}", one_of(*options))


@contextmanager
def phase(what: str) -> Iterator[None]:
    """Prints one line: the step, and how long it took."""
    began = time.monotonic()
    print(f"  {what:<44}", end="", flush=True)
    try:
        yield
    except BaseException:
        print()
        raise
    print(f"{duration(time.monotonic() - began):>7}")


class Clock:
    """Prints lines with the minutes since its start."""

    def __init__(self) -> None:
        self.began = datetime.now(UTC)
        self._said: set[str] = set()

    def forget(self) -> None:
        """Let the same lines be printed again."""
        self._said.clear()

    def say_once(self, line: str, color: str = "") -> None:
        if line in self._said:
            return
        self._said.add(line)
        minutes, seconds = divmod(round((datetime.now(UTC) - self.began).total_seconds()), 60)
        say(f"{minutes:3}:{seconds:02}  {line}", color)


def url_table(answers: Iterable[UrlAnswer]) -> str:
    return "\n".join(aligned([(answer.url, _url_result(answer)) for answer in answers]))


def _url_result(answer: UrlAnswer) -> str:
    text = f"{answer.status or 'no answer'} after {answer.seconds * 1000:.0f} ms"
    if answer.by_middleware:
        return f"{text}, by its middleware"
    return paint(text, "red") if answer.wrong else text
