"""Installs the Pulumi CLI and providers, and chooses between official and fake parts."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterable, Mapping
from importlib import metadata
from pathlib import Path
from typing import Final

from rehearsal import serve
from rehearsal.home import Home, RehearsalError, cache_folder, replace_file
from rehearsal.plugins import PACKAGES
from rehearsal.tools.binaries import (
    KUBERNETES_PLUGIN,
    PLUGIN_MODULE,
    PULUMI,
    PULUMI_RELEASE,
    PULUMI_VERSION,
)
from rehearsal.tools.cache import Part, make

BUILT_FROM: Final = "built-from"
"""The name of the file that marks a Pulumi plugin as locally built and holds its version."""
VENDORS: Final = frozenset({"hcloud", "cloudflare"})
"""The providers that are faked by default. The fake APIs are untested with the official ones."""
_HOST: Final = "pulumi-language-python"
_RESET: Final = "  fix: make reset\n  then rerun the command"


def install(home: Home, *beside: Part) -> None:
    """Install a Pulumi CLI that matches the SDK: the official release, or else a source build.

    The tools in `beside` are installed concurrently.
    """
    home.programs.mkdir(parents=True, exist_ok=True)
    make(PULUMI, *beside)
    for program in PULUMI.bin.iterdir():
        if program.name != _HOST:
            _place(program, home.programs)
    if _uses_official_host(home):
        _place(PULUMI.bin / _HOST, home.programs)
    else:
        server = Path(__file__).with_name("language_host.py")
        script = PULUMI.bin / "pulumi-language-python-exec"
        # -P keeps this directory off the module search path.
        host = f'#!/bin/sh\nexec "{sys.executable}" -P "{server}" "{script}" "$@"\n'
        replace_file(home.programs / _HOST, host, 0o755)


def _uses_official_host(home: Home) -> bool:
    """Return False after `choose_fakes`, or if the CLI was built: only a release has the host."""
    return (PULUMI.bin / _HOST).exists() and not serve.read(home).get("fakes")


def _place(program: Path, folder: Path) -> None:
    """Install a binary atomically, without disturbing a running `pulumi`.

    Use a hard link or a copy. With a symlink, the Pulumi CLI would warn that its language host is
    outside the CLI's directory.
    """
    fresh = folder / f".{program.name}.{os.getpid()}"
    try:
        fresh.hardlink_to(program)
    except OSError:  # on another disk
        shutil.copy2(program, fresh)
    fresh.replace(folder / program.name)
    fresh.unlink(missing_ok=True)  # rename(2) keeps it if both names link to the same file.


def without_official_plugin(home: Home) -> list[str]:
    """Return the Pulumi packages, such as `hcloud`, for which a fake provider is used."""
    faked = _chosen_fakes(home)
    return [name for name in PACKAGES if name in faked or not _plugin(home, name).exists()]


def _chosen_fakes(home: Home) -> set[str]:
    """Return the packages that are faked even if their official provider is available.

    A rehearsal keeps its fake providers until `make reset`. Switching to the official provider
    would replace the resources that the fake created.

    The `docker` provider is always faked, because the official one would query the registry host in
    the image's name instead of the rehearsal's local registry.
    """
    saved = serve.read(home)
    if saved.get("fakes"):
        return set(PACKAGES)
    return {"docker", *saved.get("plugins", VENDORS)}


def choose_fakes(home: Home) -> None:
    """Use the fake Python host and only fake providers until `make reset`.

    Call this before `install`. Raises RehearsalError if an official provider has been used.
    """
    if set(serve.read(home).get("plugins", PACKAGES)) != set(PACKAGES):
        raise RehearsalError(f"the existing rehearsal uses official providers\n{_RESET}")
    serve.place(home)  # It records the directory's format.
    serve.write(home, {"fakes": True})


def choose_official_vendors(home: Home, environment: Mapping[str, str]) -> None:
    """Use the official hcloud and cloudflare providers until `make reset`.

    Call this after `install_plugins`. Raises RehearsalError if they cannot be used.
    """
    saved = serve.read(home)
    fakes = saved.get("plugins", {})
    if saved.get("fakes") or VENDORS.intersection(fakes):
        raise RehearsalError(
            f"the existing rehearsal uses the fake hcloud and cloudflare providers\n{_RESET}"
        )
    _download(home, environment, VENDORS)
    if not all(_plugin(home, package).exists() for package in VENDORS):
        raise RehearsalError(
            "the official hcloud and cloudflare providers could not be downloaded\n"
            "  fix: check the network and rerun the command, or use the fake ones: make rehearse"
        )
    serve.write(home, {"plugins": fakes})  # Even an empty entry overrides the default.


def install_plugins(home: Home, environment: Mapping[str, str], *, build: bool = False) -> None:
    """Download the official providers that this rehearsal uses, if they are reachable.

    If the Kubernetes plugin cannot be downloaded, reuse an earlier build from source, or build it
    now if `build` is set.
    """
    shared = cache_folder() / "plugins"
    shared.mkdir(parents=True, exist_ok=True)
    home.pulumi.mkdir(parents=True, exist_ok=True)
    link = home.pulumi / "plugins"
    link.unlink(missing_ok=True)
    link.symlink_to(shared)
    _download(home, environment, set(PACKAGES) - _chosen_fakes(home))
    plugin = _plugin(home, "kubernetes")
    is_downloaded = plugin.exists() and not plugin.with_name(BUILT_FROM).exists()
    if not is_downloaded and (build or KUBERNETES_PLUGIN.is_installed):
        make(KUBERNETES_PLUGIN)
        requirements = (KUBERNETES_PLUGIN.wrapper / "go.mod").read_text()
        (version,) = re.findall(rf"{PLUGIN_MODULE} (\S+)", requirements)
        replace_file(plugin.with_name(BUILT_FROM), version)
        _place(KUBERNETES_PLUGIN.path, plugin.parent)


def _download(home: Home, environment: Mapping[str, str], packages: Iterable[str]) -> None:
    missing = [name for name in sorted(packages) if not _plugin(home, name).exists()]
    if missing and PULUMI_RELEASE.is_reachable():
        for package in missing:
            install = ["pulumi", "plugin", "install", "resource", package, _sdk(package)]
            subprocess.run(install, env=os.environ | environment, stdout=sys.stderr, check=False)


def uses_official_parts(home: Home) -> bool:
    """Return True if the Python host or any provider is the official one."""
    return _uses_official_host(home) or len(without_official_plugin(home)) < len(PACKAGES)


def describe(home: Home) -> dict[str, str]:
    """Report which parts of Pulumi (CLI, providers, language host) are official or fake."""
    official = [f"CLI {PULUMI_VERSION}"]
    faked = without_official_plugin(home)
    for package in PACKAGES:
        if package not in faked:
            source = _plugin(home, package).with_name(BUILT_FROM)
            version = f"{source.read_text()} (built)" if source.exists() else f"v{_sdk(package)}"
            official.append(f"{package} {version}")
    if _uses_official_host(home):
        official.append("the Python host")
    else:
        faked.append("the Python host")
    return {"Official": ", ".join(official), "Fake": ", ".join(faked)}


def _plugin(home: Home, package: str) -> Path:
    """Return where Pulumi looks for the plugin that the SDK requires."""
    folder = home.pulumi / "plugins" / f"resource-{package}-v{_sdk(package)}"
    return folder / f"pulumi-resource-{package}"


def _sdk(package: str) -> str:
    return metadata.version(f"pulumi-{package}")
