"""Shows progress as a live status line on a terminal, or as plain lines if output is redirected."""

import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from rich.console import Console
from rich.live import Live
from rich.progress_bar import ProgressBar
from rich.table import Table
from rich.text import Text

from rehearsal.tools import cache

PLAIN_SECONDS: Final = 30
"""The interval between progress lines when the output is not a terminal."""


class Progress:
    """Prints progress lines, each prefixed with the elapsed time."""

    def __init__(self) -> None:
        self._started_at = time.monotonic()
        self._main_loop = Live(console=Console(stderr=True), transient=True, redirect_stdout=False)

    def print(self, text: str) -> None:
        self.hide()
        print(self.line(text), flush=True)

    def show(self, text: str, done: int = 0, total: int = 0) -> None:
        """Show a transient status line on a terminal, with a progress bar if `total` is set."""
        if self._main_loop.console.is_interactive:
            label = Text(self.line(text), no_wrap=True, overflow="ellipsis")
            grid = Table.grid(padding=(0, 2))
            if total:
                grid.add_row(label, ProgressBar(total=total, completed=done, width=20))
            else:
                grid.add_row(label)
            self._main_loop.update(grid)
            self._main_loop.start(refresh=True)

    def hide(self) -> None:
        self._main_loop.stop()

    def line(self, text: str) -> str:
        minutes, seconds = divmod(int(time.monotonic() - self._started_at), 60)
        return f"  {minutes}:{seconds:02}  {text}"


@contextmanager
def waiting(what: str) -> Iterator[None]:
    """Show progress while the `with` block runs.

    If the block takes over a second, print `what`, then periodically show which tools are being
    installed.
    """
    done = threading.Event()
    progress = Progress()
    is_terminal = sys.stderr.isatty()

    def show() -> None:
        if not done.wait(1):
            print(what, file=sys.stderr, flush=True)
        while not done.wait(1 if is_terminal else PLAIN_SECONDS):
            if is_terminal:
                progress.show(cache.progress())
            else:
                print(progress.line(cache.progress()), file=sys.stderr, flush=True)
        progress.hide()

    watcher = threading.Thread(target=show, daemon=True)
    watcher.start()
    try:
        yield
    finally:
        done.set()
        watcher.join()
