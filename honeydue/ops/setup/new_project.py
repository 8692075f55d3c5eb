"""Writes the uv project that pins this package, and refreshes its copy of the pages."""

import csv
import os
import re
import shlex
from importlib import metadata
from pathlib import Path
from typing import Final
from zipfile import ZIP_DEFLATED, ZipFile

from uv import find_uv_bin

from honeydue.advice import rerun
from honeydue.errors import OpsError
from honeydue.local import installation, processes, uv_project
from honeydue.ops.setup import envrc

PACKAGE: Final = Path(__file__).parents[2]
"""Only a wheel has `docs/` and `requirements.lock` in it. scripts/build_hooks.py adds them."""
_ESSENTIAL: Final = ("pyproject.toml", "Pulumi.yaml", "__main__.py", ".gitignore")
_ADDED_BY_INSTALLERS: Final = r"\.\./|\.pyc,|\.dist-info/(INSTALLER|REQUESTED|\w+\.json),"


def create(folder: Path) -> None:
    """Write the files that are missing, and install the project. Raises OpsError."""
    name = shlex.quote(str(folder))
    if (source := installation.source()) is None:
        fix = f"uvx --refresh --from {shlex.quote(str(installation.ROOT))} ops init {name}"
        raise OpsError("only an installed package can write a project, and this is a clone", fix)
    template = _read_files(PACKAGE / "template")
    for file in (folder, *(folder / essential for essential in _ESSENTIAL)):
        if file.is_file() and (file is folder or file.read_bytes() != template[file.name]):
            fix = "use a new directory. In an existing project, run `ops init` without one"
            raise OpsError(f"a project needs a directory of its own, but there is {file}", fix)
    uv_project.require_no_workspace(folder)
    _write_missing(folder, template)
    refresh_pages(folder)
    if "vcs_info" in source:
        # The user name is a credential too, unless it is SSH's.
        url = re.sub(r"^(https?://)[^/]*@|^(ssh://[^/:]*):[^/]*(?=@)", r"\1\2", source["url"])
        pin = f"git+{url}@{source['vcs_info']['commit_id']}"
    else:
        pin = _write_wheel(folder)
    print(f"Installing {pin}", flush=True)
    # As constraints, the tested versions start the lock without limiting a later upgrade.
    add = ("add", "--quiet", f"--constraints={PACKAGE / 'requirements.lock'}", pin)
    variables = {"UV_PROJECT": ".", "UV_PROJECT_ENVIRONMENT": ".venv"}  # not the shell's
    with processes.started(find_uv_bin(), *add, variables=variables, cwd=folder) as uv:
        if uv.wait():
            again = rerun(how=". A private Git URL needs SSH or a credential helper")
            raise OpsError("uv could not install the project, for the reason above", again)
    envrc.write_if_missing(folder)
    print("Wrote the project. Describe your services in its Pulumi.prod.yaml, then run:")
    print(f"    cd {name} && git init && source .envrc")
    if os.environ.get("UV_PROJECT_ENVIRONMENT"):  # A later `uv sync` would not reach .venv.
        print("    unset UV_PROJECT_ENVIRONMENT")
    print("    ops install-pulumi && pulumi login && ops init")


def refresh_pages(folder: Path) -> None:
    """Replace the copied pages with this version's. A copy's first line has its own path."""
    if not (pages := _read_files(PACKAGE / "docs")):
        return
    for name, content in _read_files(folder / "docs").items():
        if f"`ops init` replaces docs/{name} ".encode() in content.partition(b"\n")[0]:
            (folder / "docs" / name).unlink()
    _write_missing(folder / "docs", pages)


def _read_files(folder: Path) -> dict[str, bytes]:
    files = (file for file in folder.rglob("*") if file.is_file() and file.suffix != ".pyc")
    return {str(file.relative_to(folder)): file.read_bytes() for file in files}


def _write_missing(folder: Path, files: dict[str, bytes]) -> None:
    """Write those of the files that do not exist in the folder yet."""
    for name, content in files.items():
        if not (folder / name).exists():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_bytes(content)


def _write_wheel(folder: Path) -> str:
    """Pack the installed files into a wheel again, and return its path within the project.

    No installer records an index or a password, and by its name PyPI could serve another package.
    """
    package = metadata.distribution("honeydue-infrastructure")
    record = (package.read_text("RECORD") or "").splitlines()
    record = [line for line in record if not re.search(_ADDED_BY_INSTALLERS, line)]
    wheel = f"./honeydue_infrastructure-{package.version}-py3-none-any.whl"
    with ZipFile(folder / wheel, "w", ZIP_DEFLATED, strict_timestamps=False) as archive:
        for name, *_ in csv.reader(record):
            if name.endswith(".dist-info/RECORD"):
                archive.writestr(name, "\n".join(record))
            else:
                archive.write(PACKAGE.parent / name, name)
    return wheel
