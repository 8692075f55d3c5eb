"""Runs a command in a terminal of 80 columns, and returns what stays on the screen."""

from __future__ import annotations

import os
import re
import subprocess
import termios
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

COLUMNS: Final = 80
_ROWS: Final = 50
_PROMPT: Final = b"[y/N] "
_ERASE_LINE: Final = "\x1b[2K"
_CURSOR_UP: Final = "\x1b[1A"
_CURSOR_VISIBILITY: Final = re.compile(r"\x1b\[\?25[hl]")


class Recording(NamedTuple):
    """A command's exit code, and its screen with the colors."""

    code: int
    screen: str


def record(command: Sequence[str], folder: Path, environment: Mapping[str, str]) -> Recording:
    """Run the command in `folder`, and answer yes whenever it asks for confirmation."""
    ours, theirs = os.openpty()
    termios.tcsetwinsize(ours, (_ROWS, COLUMNS))
    shell = {**environment, "TERM": "xterm", "COLUMNS": str(COLUMNS)}
    shell.pop("NO_COLOR", None)
    output = b""
    with subprocess.Popen(
        command, cwd=folder, env=shell, stdin=theirs, stdout=theirs, stderr=theirs
    ) as process:
        os.close(theirs)
        with suppress(OSError):  # Linux raises this when the process exits.
            while more := os.read(ours, 4096):
                output += more
                if output.endswith(_PROMPT):
                    os.write(ours, b"y\n")
    os.close(ours)
    return Recording(process.returncode, replay(output.decode()))


def replay(output: str) -> str:
    """Return the lines that a terminal shows after this output, without the erased spinners.

    It knows only the controls with which rich draws a spinner. A long line is left whole, where
    the terminal would fold it.
    """
    lines, row = [""], 0
    text = _CURSOR_VISIBILITY.sub("", output).replace("\r", "")
    for piece in re.split(f"(\n|{re.escape(_ERASE_LINE)}|{re.escape(_CURSOR_UP)})", text):
        if piece == "\n":
            row += 1
            if row == len(lines):
                lines.append("")
        elif piece == _CURSOR_UP:
            row -= 1
        elif piece == _ERASE_LINE:
            lines[row] = ""
        else:
            lines[row] += piece
    return "\n".join(line.rstrip() for line in lines).strip("\n")
