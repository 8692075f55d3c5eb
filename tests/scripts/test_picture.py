"""Test how `make picture` reads a terminal and writes the pages, without a rehearsal."""

import os
import re
import sys
from pathlib import Path
from typing import Final

import pytest
from rich.text import Text

from scripts.picture.pages import MARKED_BLOCK, fill_page
from scripts.picture.scenes import NAMES
from scripts.picture.terminal import record
from tests.support.texts import PAGES

SCREENS: Final = {"deploy": "$ ops deploy\nsummary\n  0:01  building\n\nverdict\n  facts"}
COMMAND: Final = """
import os
from contextlib import contextmanager
from honeydue.local.waiting import waiting_for
from honeydue.ops import terminal

@contextmanager
def at_once(_, action):
    yield action()

terminal._after = at_once
with terminal.showing_slow_requests(), waiting_for("pulumi"):
    terminal.say(f"{os.get_terminal_size().columns} columns")
raise SystemExit(3 if terminal.confirmed("Deploy?", yes=False) else 1)
"""


def test_a_recording_has_the_answer_and_no_finished_wait(tmp_path: Path) -> None:
    code, screen = record([sys.executable, "-c", COMMAND], tmp_path, os.environ)
    assert (code, Text.from_ansi(screen).plain) == (3, "80 columns\n\nDeploy? [y/N] y")


def test_only_a_marked_block_is_replaced_and_it_keeps_its_margin() -> None:
    other = "```sh\nops deploy\n```\n"
    page = f"1. Run it:\n   <!-- screen: deploy -->\n   ```console\n   old\n   ```\n{other}"
    shown = "   $ ops deploy\n   summary\n     0:01  building\n\n   verdict\n     facts\n"
    assert fill_page(page, SCREENS) == page.replace("   old\n", shown)


@pytest.mark.parametrize(
    ("selection", "shown"),
    [
        ('from="^verdict"', "…\nverdict\n  facts"),
        ('to="summary"', "summary\n…"),
        ('from="building" to="verdict"', "…\n  0:01  building\n\nverdict\n…"),
    ],
)
def test_a_block_can_show_a_part_of_its_screen(selection: str, shown: str) -> None:
    opening = f"<!-- screen: deploy {selection} -->\n```console\n"
    assert fill_page(f"{opening}```\n", SCREENS) == f"{opening}$ ops deploy\n{shown}\n```\n"


def test_a_line_that_is_no_longer_printed_is_an_error() -> None:
    with pytest.raises(LookupError, match="dump"):
        fill_page('<!-- screen: deploy to="dump" -->\n```console\n```\n', SCREENS)


def test_the_pages_show_every_screen_and_ask_for_no_other() -> None:
    text = "\n".join(page.read_text() for page in PAGES)
    shown = [block["name"] for block in MARKED_BLOCK.finditer(text)]
    assert len(shown) == len(re.findall(r"(?m)^ *<!-- screen", text)), "a marker is malformed"
    assert set(shown) == set(NAMES)
