"""What the operator sees: tables, colors, waits and questions. No text is ever markup."""

from __future__ import annotations

import getpass
import io
import os
import re
import sys
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from datetime import UTC, datetime
from functools import partial
from threading import Timer
from typing import Final

from rich.console import Console
from rich.live import Live
from rich.progress_bar import ProgressBar
from rich.spinner import Spinner
from rich.style import Style
from rich.table import Table
from rich.text import Text

from honeydue.clients.durations import duration
from honeydue.clients.log_lines import sanitize
from honeydue.clients.urls import UrlResult
from honeydue.clients.waiting import Report, hiding_waits, showing_waits
from honeydue.config.validators import Check, one_of
from honeydue.errors import OpsError

QUIET_SECONDS: Final = 2
"""Without a terminal, a wait that is shorter prints nothing."""
SPINNER_SECONDS: Final = 0.4
"""The same in a terminal, where a spinner for each request would flicker."""
_console: Final = Console(markup=False, emoji=False, highlight=False, soft_wrap=True)
_waits: Final[set[Live]] = set()
"""The spinner of each wait."""


def has_colors() -> bool:
    """Return True on a terminal, unless NO_COLOR is set (https://no-color.org)."""
    return sys.stdout.isatty() and "NO_COLOR" not in os.environ


def paint(text: str, style: str) -> str:
    """Return the text in one of rich's styles, such as `red` or `bold`."""
    return Style.parse(style).render(text) if has_colors() else text


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    return "\n".join(aligned([[paint(name, "bold") for name in head], *rows]))


def aligned(rows: Sequence[Sequence[str]]) -> list[str]:
    """Return a line for each row, with its cells in columns. No line is wrapped or cut."""
    grid = Table.grid(padding=(0, 2))
    for row in rows:
        grid.add_row(*map(Text.from_ansi, row))
    page = io.StringIO()
    colors: Final = "standard" if has_colors() else None
    # Without a height, rich ignores the width where TERM is dumb.
    Console(file=page, width=10_000, height=1, color_system=colors).print(grid)
    return [line.rstrip() for line in page.getvalue().splitlines()] if rows else []


def say(text: str, color: str = "") -> None:
    """Print at once. A terminal that was closed is no error: a rollback has to go on."""
    painted = paint(text, color) if color else text
    try:
        if _waits:
            _console.print(Text.from_ansi(painted))
        else:
            print(painted, flush=True)
    except OSError:
        for stream in (1, 2):
            os.dup2(os.open(os.devnull, os.O_WRONLY), stream)


@contextmanager
def waiting(what: str, print_line: Report = say) -> Iterator[Report]:
    """Show what the command waits for. Meanwhile it must print by `say`.

    A terminal shows that in its last line, and the yielded function changes the line. Elsewhere it
    is one plain line, unless that function is called before.
    """
    if not (sys.stdout.isatty() and _console.is_interactive):
        with hiding_waits(), _after(QUIET_SECONDS, partial(print_line, f"{what} …")) as timer:
            yield lambda _: timer.cancel()
        return
    live = Live(
        _last_line(what),
        console=_console,
        transient=True,
        redirect_stdout=False,
        redirect_stderr=False,
    )

    def start() -> None:
        with suppress(OSError):
            live.start(refresh=True)

    try:
        with hiding_waits(), _after(SPINNER_SECONDS, start):
            _waits.add(live)
            yield lambda line: live.update(_last_line(line))
    finally:
        _waits.discard(live)
        with suppress(OSError):
            live.stop()


def showing_slow_requests() -> AbstractContextManager[None]:
    """Show whom the clients wait for. Plain lines go to standard error, so a pipe gets none."""
    return showing_waits(partial(waiting, print_line=note))


@contextmanager
def _after(seconds: float, action: Callable[[], None]) -> Iterator[Timer]:
    """Call the action if the block lasts so long."""
    timer = Timer(seconds, action)
    timer.daemon = True
    timer.start()
    try:
        yield timer
    finally:
        timer.cancel()
        timer.join()


def _last_line(line: str) -> Table:
    """Return a spinner and the line, with a bar if it has a count such as `2 of 3`."""
    grid = Table.grid(padding=(0, 1))
    text = Text(line, style="dim", no_wrap=True, overflow="ellipsis")
    count = re.search(r"\b(\d+) of (\d+)\b", line)
    bar = [ProgressBar(total=int(count[2]), completed=int(count[1]), width=12)] if count else []
    grid.add_row("     ", Spinner("line"), *bar, text)
    return grid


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
    prompt = f"[{default}] > " if default else "> "
    if hidden:
        prompt = f"(nothing is shown) {prompt}"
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
        with hiding_waits():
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


def url_table(answers: Iterable[UrlResult]) -> str:
    return "\n".join(aligned([(answer.url, _url_result(answer)) for answer in answers]))


def _url_result(answer: UrlResult) -> str:
    text = f"{answer.status or 'no answer'} after {answer.seconds * 1000:.0f} ms"
    if answer.by_middleware:
        return f"{text}, by its middleware"
    return paint(text, "red") if answer.error else text
