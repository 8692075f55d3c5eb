"""`make picture`: deploys a crashing commit, and renders the output of `ops deploy` as an SVG."""

from __future__ import annotations

import io
import os
import re
import subprocess
import sys
import tempfile
from contextlib import suppress
from typing import Final

from rich.console import Console
from rich.text import Text

from honeydue.ops.frame import Outcome
from rehearsal.environment import variables
from rehearsal.home import REPOSITORY, Home

PICTURE: Final = REPOSITORY / "docs" / "failed-deploy.svg"


def in_a_terminal(*command: str, **shell: str) -> tuple[int, str]:
    """Return the exit code and the output. TERM=dumb keeps colors but disables the spinner."""
    ours, theirs = os.openpty()
    output = b""
    environment = os.environ | shell | {"TERM": "dumb"}
    with subprocess.Popen(command, stdout=theirs, stderr=theirs, env=environment) as process:
        os.close(theirs)
        with suppress(OSError):  # Linux raises this when the process exits.
            while more := os.read(ours, 4096):
                output += more
    return process.returncode, output.decode().replace("\r\n", "\n")


def behave(kind: str) -> None:
    subprocess.run([sys.executable, "-m", "rehearsal", "behave", "api", kind], check=True)


def main() -> int:
    """Generate the picture. Requires a running rehearsal."""
    os.environ.update(variables(Home.current()))
    behave("crashes")
    try:
        with tempfile.TemporaryDirectory() as folder:
            command = (sys.executable, "-m", "honeydue.ops", "deploy", "--yes")
            code, output = in_a_terminal(*command, XDG_STATE_HOME=folder)
    finally:
        behave("ok")
    print(output)
    if code != Outcome.ROLLED_BACK:
        return 1
    console = Console(file=io.StringIO(), record=True, width=110)
    output = output.replace(folder, "~/.local/state")  # where an operator's logs are
    console.print(Text.from_ansi(f"$ ops deploy --yes\n{output.rstrip()}"))
    picture = console.export_svg(title="", unique_id="deploy")
    PICTURE.write_text(re.sub(r"(?s)@font-face \{.*?\}", "", picture))  # Remove web fonts.
    print("Wrote docs/failed-deploy.svg")
    return 0


if __name__ == "__main__":
    sys.exit(main())
