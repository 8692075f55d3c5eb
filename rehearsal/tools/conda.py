"""Installs tools from conda-forge with the conda project's own library.

On x86 they come from conda.lock, each file with its checksum. On Arm they are solved, with the
locked versions if conda-forge has them there.
"""

import asyncio
import platform
import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import filterfalse
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rehearsal.home import RehearsalError, cache_folder
from rehearsal.tools.cache import Part
from rehearsal.tools.download import Download

if TYPE_CHECKING:
    from rattler import RepoDataRecord

LOCK: Final = Path(__file__).with_name("conda.lock")
CHANNEL: Final = "conda-forge"
_SYSTEM: Final = {"__glibc": "2.28", "__linux": "5.4", "__unix": "0"}  # oldest supported


@dataclass(frozen=True)
class Packages(Part):
    """A conda environment. `specs` are as for `conda install`; `programs` are linked into `bin`."""

    specs: tuple[str, ...]
    programs: tuple[str, ...]
    releases: tuple[Download, ...] = ()
    """Official release archives, which are used instead of conda packages when reachable.

    On Arm, installation fails if they are unreachable.
    """

    def recipe(self) -> str:
        return repr(self) + "".join(self._locked())

    @property
    def is_installed(self) -> bool:
        """Whether the tools are fully installed in the cache and their symlinks still resolve.

        Moving or partly deleting the cache breaks the symlinks.
        """
        return super().is_installed and all((self.bin / name).exists() for name in self.programs)

    def fill(self) -> None:
        unreachable = next(filterfalse(Download.is_reachable, self.releases), None)
        if self.releases and not unreachable:
            for release in self.releases:
                release.fetch(self.bin)
            return
        is_x86 = platform.machine() == "x86_64"
        if unreachable and not is_x86:
            url, _ = unreachable.urls(platform.machine())
            raise RehearsalError(
                f"{url} cannot be reached, and it is the only source of {self.name} for Arm\n"
                "  fix: check the network, then rerun the command"
            )
        try:
            records = [_record(line) for line in self._locked()]
            if not is_x86:
                records = _solve_for_arm(self.specs, records)
            _install(records, self.folder / "packages")
        except Exception as error:  # The library's errors have no common class.
            raise RehearsalError(
                f"{self.name} cannot be installed from {CHANNEL}: {error}\n"
                "  fix: check the network, then retry (downloads are cached). If it persists,"
                f" delete {cache_folder() / 'conda'}"
            ) from None
        for program in self.programs:
            files = (
                file for file in (self.folder / "packages").glob(f"**/{program}") if file.is_file()
            )
            (self.bin / program).symlink_to(min(files, key=lambda file: file.parent.name != "bin"))

    def version(self, package: str) -> str:
        """Return a conda package's installed version, or "" if it was not installed by conda."""
        files = (self.folder / "packages" / "conda-meta").glob(f"{package}-[0-9]*.json")
        return next((file.name.split("-")[-2] for file in files), "")

    def _locked(self) -> list[str]:
        sections = dict(re.findall(r"(?m)^\[(.+)\]\n((?:.+\n)*)", LOCK.read_text()))
        return str(sections.get(self.name, "")).splitlines()


def write_lock(parts: Sequence[Packages]) -> None:
    """Write conda.lock with the latest packages that satisfy the specs."""
    text = (
        "# `make update` writes this from binaries.py: the files of conda-forge, with checksums.\n"
    )
    for part in parts:
        try:
            records = _solve(part.specs, "linux-64")
        except Exception as error:  # The library's errors have no common class.
            raise RehearsalError(
                f"{CHANNEL} returned no packages for {part.name}: {error}\n"
                "  fix: check the network, then rerun the command"
            ) from None
        lines = [f"{r.subdir}/{r.file_name} {(r.sha256 or b'').hex()}\n" for r in records]
        text += f"\n[{part.name}]\n{''.join(sorted(lines))}"
    LOCK.write_text(text)


# rattler is imported lazily, because the import is slow and most runs install nothing.


def _solve(specs: Sequence[str], system: str) -> list["RepoDataRecord"]:
    import rattler  # noqa: PLC0415

    virtual = [
        rattler.GenericVirtualPackage(
            rattler.PackageName(name), rattler.Version(version), rattler.BuildString("0")
        )
        for name, version in _SYSTEM.items()
    ]
    gateway = rattler.Gateway(cache_dir=cache_folder() / "conda")
    platforms = [rattler.Subdir(system), rattler.Subdir("noarch")]
    return asyncio.run(
        rattler.solve([CHANNEL], specs, gateway, platforms, virtual_packages=virtual)
    )


def _solve_for_arm(
    specs: Sequence[str], locked: Sequence["RepoDataRecord"]
) -> list["RepoDataRecord"]:
    """Solve `specs`, and give each of these packages its `locked` version if Arm has that."""
    from rattler import MatchSpec  # noqa: PLC0415
    from rattler.exceptions import SolverError  # noqa: PLC0415

    solution = _solve(specs, "linux-aarch64")
    pins: list[str] = []
    for record in locked:
        if any(MatchSpec(spec).matches(record) for spec in specs):
            pin = f"{record.name.normalized}=={record.version}"
            with suppress(SolverError):
                solution = _solve([*specs, *pins, pin], "linux-aarch64")
                pins.append(pin)
    return solution


def _record(line: str) -> "RepoDataRecord":
    import rattler  # noqa: PLC0415

    path, checksum = line.split()
    system, file = path.split("/")
    name, version, build = re.sub(r"\.(conda|tar\.bz2)$", "", file).rsplit("-", 2)
    package = rattler.PackageRecord(
        name, version, rattler.BuildString(build), 0, system, sha256=bytes.fromhex(checksum)
    )
    channel = rattler.Channel(CHANNEL).base_url
    return rattler.RepoDataRecord(package, file, channel + path, channel)


def _install(records: list["RepoDataRecord"], folder: Path) -> None:
    import rattler  # noqa: PLC0415

    cache = cache_folder() / "conda"
    asyncio.run(
        rattler.install(records, folder, cache, execute_link_scripts=False, show_progress=False)
    )
