"""The application's checkout in a rehearsal."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
import yaml

from rehearsal import images
from rehearsal.home import REPOSITORY, Home, RehearsalError


def git(home: Home, *words: str) -> str:
    who = ("-c", "user.name=test", "-c", "user.email=test@honeydue.test")
    command = ["git", "-C", str(images.app_folder(home)), *who, *words]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()


def test_the_settings_name_the_examples_first_commit(tmp_path: Path) -> None:
    """After a change of rehearsal/app: write the new commit into Pulumi.rehearsal.yaml."""
    home = Home(tmp_path)
    images.prepare(home)
    settings = yaml.safe_load((REPOSITORY / "Pulumi.rehearsal.yaml").read_text())["config"]
    assert settings["honeydue:release"] == git(home, "rev-parse", "--short", "HEAD")


def test_made_up_images_are_not_mixed_with_real_ones(tmp_path: Path) -> None:
    home = Home(tmp_path)
    state = home.state / ".pulumi" / "stacks" / "honeydue" / "rehearsal.json"
    state.parent.mkdir(parents=True)
    state.write_text('{"type": "command:local:Command"}')
    with pytest.raises(RehearsalError, match="make reset"):
        images.turn_on(home)
