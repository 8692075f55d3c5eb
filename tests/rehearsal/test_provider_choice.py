"""Test which providers a rehearsal uses on a machine that can download the official ones."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import pytest

from rehearsal import serve
from rehearsal.home import Home, RehearsalError
from rehearsal.tools import pulumi
from tests.support.scripts import fake_tools

DEFAULT: Final = ["hcloud", "cloudflare", "docker"]
PULUMI: Final = """[ "$1 $2 $3" = "plugin install resource" ] && [ -z "$OFFLINE" ] || exit 1
folder=$PULUMI_HOME/plugins/resource-$4-v$5
mkdir "$folder" && touch "$folder/pulumi-resource-$4"
"""


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Home:
    home = Home(tmp_path / "home")
    monkeypatch.setenv("HONEYDUE_REHEARSAL_CACHE", str(tmp_path / "cache"))
    monkeypatch.setenv("PULUMI_HOME", str(home.pulumi))
    monkeypatch.setenv("PATH", fake_tools(tmp_path, pulumi=PULUMI, curl=f"echo {'0' * 64}"))
    pulumi.install_plugins(home, {})
    return home


def test_the_vendors_providers_are_neither_downloaded_nor_used_by_default(home: Home) -> None:
    assert pulumi.without_official_plugin(home) == DEFAULT
    downloaded = {folder.name.split("-")[1] for folder in (home.pulumi / "plugins").iterdir()}
    assert downloaded.isdisjoint(DEFAULT)


def test_the_option_affects_only_its_own_rehearsal(home: Home, tmp_path: Path) -> None:
    pulumi.choose_official_vendors(home, {})
    assert pulumi.without_official_plugin(home) == ["docker"]
    other = Home(tmp_path / "other")
    pulumi.install_plugins(other, {})
    assert pulumi.without_official_plugin(other) == DEFAULT


def test_the_option_is_refused_once_the_fakes_were_used(home: Home) -> None:
    serve.write(home, {"plugins": dict.fromkeys(DEFAULT, 21000)})
    with pytest.raises(RehearsalError, match="make reset"):
        pulumi.choose_official_vendors(home, {})
    assert pulumi.without_official_plugin(home) == DEFAULT


def test_the_option_is_refused_and_not_stored_if_a_download_fails(home: Home) -> None:
    with pytest.raises(RehearsalError, match="make rehearse"):
        pulumi.choose_official_vendors(home, {"OFFLINE": "1"})
    pulumi.install_plugins(home, {})
    assert pulumi.without_official_plugin(home) == DEFAULT
