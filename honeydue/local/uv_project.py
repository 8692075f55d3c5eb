"""Finds what uv would do in an installed project: which lock it uses, and what it syncs."""

import os
import tomllib
from contextlib import suppress
from fnmatch import fnmatchcase
from importlib import metadata
from pathlib import Path
from typing import Any, Final
from zipfile import BadZipFile, ZipFile

from honeydue.advice import rerun
from honeydue.errors import OpsError
from honeydue.local import installation

_PROGRAM: Final = "honeydue-infrastructure"


def require_no_workspace(folder: Path) -> None:
    """Raise OpsError if uv would treat a project in this folder as a member of a workspace."""
    folder = folder.resolve()
    for root in folder.parents:
        file = root / "pyproject.toml"
        workspace = _read_toml(file).get("tool", {}).get("uv", {}).get("workspace", {})
        members, excluded = workspace.get("members", []), workspace.get("exclude", [])
        if _matches(folder, root, members) and not _matches(folder, root, excluded):
            raise OpsError(
                f"{folder} is a member of the uv workspace in {root}, so uv would use that "
                "workspace's lock and virtualenv for the project",
                f"use a directory outside of {root},",
                rerun(
                    f'or add "{folder.relative_to(root)}" to `exclude` under [tool.uv.workspace] '
                    f"in {file}, and"
                ),
            )


def _matches(folder: Path, root: Path, globs: list[str]) -> bool:
    """Return True if a glob selects the folder. As in uv, only `**` spans several directories."""
    path = os.path.relpath(folder, root)
    return any(
        fnmatchcase(path, glob) and ("**" in glob or path.count("/") == glob.count("/"))
        for glob in map(os.path.normpath, globs)
    )


def find_unsynced(folder: Path) -> str:
    """Return the name of a package that is installed differently than uv.lock pins it, or "".

    `uv sync --check` is not used, because it may need the network, and a rollback must not.

    A pinned package that is not installed at all is not reported. In a clone, the result is always
    "".
    """
    if (source := installation.source()) is None:
        return ""
    pins: dict[str, list[dict[str, Any]]] = {}  # A package may have one for each Python version.
    for pin in _read_toml(folder / "uv.lock").get("package", []):
        pins.setdefault(pin["name"], []).append(pin)
    for name in sorted(pins, key=lambda name: name != _PROGRAM):
        for installed in metadata.distributions(name=name, path=[str(installation.ROOT)]):
            if installed.version not in [pin.get("version") for pin in pins[name]]:
                return name
            if name == _PROGRAM and _has_other_code(installed, source, pins[name][0], folder):
                return name
    return ""


def _has_other_code(
    installed: metadata.Distribution, source: dict[str, Any], pin: dict[str, Any], folder: Path
) -> bool:
    """Return True if the lock pins another commit or another wheel of the installed version."""
    pinned = pin.get("source", {})
    if "git" in pinned:
        return bool(pinned["git"].rpartition("#")[2] != source.get("vcs_info", {}).get("commit_id"))
    if "path" in pinned:
        with suppress(OSError, BadZipFile, KeyError), ZipFile(folder / pinned["path"]) as wheel:
            record = wheel.read(f"{_PROGRAM.replace('-', '_')}-{pin['version']}.dist-info/RECORD")
            hashes = (installed.read_text("RECORD") or "").splitlines()
            return not set(record.decode().splitlines()).issubset(hashes)
    return "vcs_info" in source


def _read_toml(file: Path) -> dict[str, Any]:
    """Parse a TOML file, or return {} if it is missing or damaged.

    uv reports such a file itself when it needs it.
    """
    try:
        return tomllib.loads(file.read_text("utf-8"))
    except (OSError, ValueError):
        return {}
