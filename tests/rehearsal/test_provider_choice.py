"""Test which providers and host a rehearsal uses on a machine that downloads the official ones."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import pytest

from rehearsal import cli, serve, tour
from rehearsal.home import Home, RehearsalError
from rehearsal.plugins import PACKAGES
from rehearsal.tools import binaries, pulumi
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


@pytest.fixture
def release(home: Home) -> None:
    """Put Pulumi's official release into the cache, and install it."""
    binaries.PULUMI.bin.mkdir(parents=True)
    for name in binaries.PULUMI_RELEASE.members:
        (binaries.PULUMI.bin / name).write_text("official")
    (binaries.PULUMI.folder / ".made").touch()
    pulumi.install(home)


def host_of(home: Home) -> str:
    pulumi.install(home)
    return (home.programs / "pulumi-language-python").read_text()


@pytest.mark.usefixtures("release")
def test_the_fakes_replace_every_official_part_until_the_next_reset(home: Home) -> None:
    assert host_of(home) == "official"

    pulumi.choose_fakes(home)
    serve.refuse_older(home)
    assert pulumi.without_official_plugin(home) == list(PACKAGES)
    assert "language_host.py" in host_of(home)
    assert pulumi.describe(home)["Official"] == f"CLI {binaries.PULUMI_VERSION}"
    with pytest.raises(RehearsalError, match="make reset"):
        pulumi.choose_official_vendors(home, {})

    serve.reset(home)
    pulumi.install_plugins(home, {})
    assert (host_of(home), pulumi.without_official_plugin(home)) == ("official", DEFAULT)


def test_the_fakes_are_refused_once_an_official_provider_was_used(home: Home) -> None:
    serve.write(home, {"plugins": dict.fromkeys(DEFAULT, 21000)})
    with pytest.raises(RehearsalError, match="make reset"):
        pulumi.choose_fakes(home)
    assert pulumi.without_official_plugin(home) == DEFAULT


def test_the_two_options_exclude_each_other(home: Home, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HONEYDUE_REHEARSAL_HOME", str(home.root))
    with pytest.raises(RehearsalError, match="FAKES=1 and OFFICIAL_PROVIDERS=1"):
        cli.app(["--fakes", "--official-providers"], standalone_mode=False)
    assert serve.read(home) == {}


def fix_of_a_failed_preview(home: Home) -> str:
    """The fake `pulumi` fails at anything but a download."""
    home.logs.mkdir(exist_ok=True)
    with pytest.raises(RehearsalError) as failed:
        list(tour.pulumi(home, "preview"))
    return str(failed.value).partition("  fix: ")[2]


@pytest.mark.usefixtures("release")
def test_a_failure_offers_the_fakes_unless_they_are_in_use(home: Home) -> None:
    assert fix_of_a_failed_preview(home).endswith(": make reset rehearse FAKES=1")
    pulumi.choose_fakes(home)
    assert "FAKES" not in fix_of_a_failed_preview(home)


def test_the_offer_repeats_the_options_that_a_reset_forgets(home: Home) -> None:
    serve.write(home, {"original": "prod", "place": {"hcloud": 1, "block": 1, "registry": 5443}})
    assert fix_of_a_failed_preview(home).endswith("rehearse FAKES=1 IMAGES=1 STACK=prod")
