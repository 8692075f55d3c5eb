"""A rehearsal that an older version has created is refused, with the advice to reset it."""

from pathlib import Path

import pytest

from rehearsal import serve
from rehearsal.home import Home, RehearsalError


def test_a_rehearsal_of_version_5_1_must_be_reset(tmp_path: Path) -> None:
    home = Home(tmp_path)
    home.serve_file.parent.mkdir(parents=True, exist_ok=True)
    home.serve_file.write_text('{"format": 9}')
    with pytest.raises(RehearsalError, match="fix: make reset"):
        serve.refuse_older(home)
