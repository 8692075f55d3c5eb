"""Pulumi's CLI and plugins: the official ones where they can be had."""

import os
import shutil
import subprocess
import sys
from collections.abc import Mapping
from importlib import metadata
from pathlib import Path

import yaml

from rehearsal.home import REPOSITORY, Home, RehearsalError, replace_file
from rehearsal.plugins import PACKAGES
from rehearsal.tools.binaries import PULUMI, PULUMI_RELEASE
from rehearsal.tools.cache import Part, make
from rehearsal.tools.go import numbers


def install(home: Home, *beside: Part) -> None:
    """Puts `pulumi` among the home's programs, unless the operator has one: the official release,
    else one built from its Go module. `beside`: other programs to make meanwhile."""
    home.programs.mkdir(parents=True, exist_ok=True)
    if installed := home.machines_own("pulumi"):
        _check_version(installed)
        (home.programs / "pulumi").unlink(missing_ok=True)
        make(*beside)
        return
    make(PULUMI, *beside)
    for program in PULUMI.bin.iterdir():
        _place(program, home)
    if not (PULUMI.bin / "pulumi-language-python").exists():  # only the official release has it
        server = Path(__file__).with_name("language_host.py")
        script = PULUMI.bin / "pulumi-language-python-exec"
        # -P: the modules of this folder are not for the program.
        host = f'#!/bin/sh\nexec "{sys.executable}" -P "{server}" "{script}" "$@"\n'
        replace_file(home.programs / "pulumi-language-python", host, 0o755)


def _place(program: Path, home: Home) -> None:
    """Replaces it whole: a `pulumi` that runs meanwhile goes on. No symbolic link: the CLI warns of
    a language host that is not in its own folder."""
    fresh = home.programs / f".{program.name}.{os.getpid()}"
    try:
        fresh.hardlink_to(program)
    except OSError:  # on another disk
        shutil.copy2(program, fresh)
    fresh.replace(home.programs / program.name)
    fresh.unlink(missing_ok=True)  # it stays when both are links to the same file: rename(2)


def _check_version(cli: str) -> None:
    """Said here, because an old CLI does not know `requiredPulumiVersion` either."""
    needed = yaml.safe_load((REPOSITORY / "Pulumi.yaml").read_text())["requiredPulumiVersion"]
    result = subprocess.run([cli, "version"], capture_output=True, text=True, check=False).stdout
    if numbers(result) < numbers(needed):
        raise RehearsalError(
            f"{cli} is {result.strip() or 'broken'}, but requiredPulumiVersion in Pulumi.yaml is"
            f" {needed}\n  fix: install a newer one (https://www.pulumi.com/docs/install/), or take"
            " this one off the PATH: then the rehearsal gets its own"
        )


def without_official_plugin(home: Home) -> list[str]:
    """The packages whose official plugin is not installed in the version that the SDK asks for, and
    docker: its own would look for made-up images in a registry that does not run."""
    return [
        package
        for package in PACKAGES
        if package == "docker"
        or not (home.pulumi / "plugins" / f"resource-{package}-v{_sdk(package)}").is_dir()
    ]


def download_plugins(home: Home, environment: Mapping[str, str]) -> None:
    """The official plugins, where there is a network; what then is missing is served by ours."""
    plugins = home.pulumi / "plugins"
    if not plugins.is_symlink():  # shared with production: the same plugins in the same versions
        shared = Path.home() / ".pulumi" / "plugins"
        shared.mkdir(parents=True, exist_ok=True)
        home.pulumi.mkdir(parents=True, exist_ok=True)
        plugins.symlink_to(shared)
    missing = without_official_plugin(home)
    if missing and PULUMI_RELEASE.is_reachable():
        for package in missing:
            install = ["pulumi", "plugin", "install", "resource", package, _sdk(package)]
            subprocess.run(install, env=os.environ | environment, stdout=sys.stderr, check=False)


def _sdk(package: str) -> str:
    return metadata.version(f"pulumi-{package}")
