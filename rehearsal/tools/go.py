"""Builds tools from their Go modules when no release can be downloaded."""

import os
import re
import shutil
import subprocess
import sys
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from rehearsal.home import RehearsalError
from rehearsal.tools.cache import NO_SPACE, STEPS, Part, make
from rehearsal.tools.conda import Packages
from rehearsal.tools.download import Download
from rehearsal.tools.system import dying_with_parent

GO: Final = Packages("go", ("go-nocgo>=1.26",), ("go",))
"""The Go toolchain for machines without one, such as the container on macOS."""
WRAPPERS: Final = Path(__file__).with_name("wrappers")
COMPILER_FLAGS: Final = (
    # Omit debug info. Inlining only the standard library cuts the build time by a quarter.
    "-gcflags=all=-dwarf=false -l",
    "-gcflags=std=-dwarf=false",
    # Several compilers run at once. Threads inside of each would only compete with them.
    "-toolexec=env GOMAXPROCS=1",
)
NO_NETWORK: Final = "check the network and `go env GOPROXY`, then retry (downloads are cached)"
FIXES: Final = {
    "no space left on device": NO_SPACE,
    "dial tcp|no such host|connection refused|i/o timeout|proxyconnect": NO_NETWORK,
}
"""The suggested fix for each pattern in the output of a failed `go build`."""


@dataclass(frozen=True)
class GoProgram(Part):
    """A Go tool that is compiled from source, unless its official `release` can be downloaded.

    `package` is the Go package to build. `wrapper` is the directory of a local Go module whose
    go.mod pins the versions of all dependencies.
    """

    wrapper: Path = field(repr=False)  # The cache key uses its content, not its path.
    package: str = "."
    ldflags: str = ""
    release: Download | None = None  # the upstream release, which is tried first
    tags: tuple[str, ...] = ()
    scripts: tuple[tuple[str, str], ...] = ()
    """The module and path of each script that the upstream release ships with the binary."""

    @property
    def path(self) -> Path:
        return self.bin / self.name

    def recipe(self) -> str:
        files = sorted(self.wrapper.rglob("*.*"))
        return repr(self) + "".join(file.read_text() for file in files)

    def fill(self) -> None:
        if self.release and self.release.is_reachable():
            self.release.fetch(self.bin)
            return
        why = "cannot be downloaded and will be" if self.release else "will be"
        sys.stderr.write(  # A single write, because several threads build at once.
            f"{self.name} {why} built from its Go module. This takes minutes (first run only).\n"
        )
        options = [f"-ldflags=-s -w {self.ldflags}", f"-tags={','.join(self.tags)}"]
        self._go(
            "build",
            "-v",
            "-trimpath",
            *COMPILER_FLAGS,
            *options,
            "-o",
            str(self.path),
            self.package,
        )
        for module, path in self.scripts:
            source = Path(self._go("list", "-m", "-f", "{{.Dir}}", module), path)
            shutil.copyfile(source, self.bin / source.name)

    def _go(self, *words: str) -> str:
        with subprocess.Popen(
            dying_with_parent(["nice", find_go(self.wrapper), *words], "INT"), cwd=self.wrapper,
            env=_environment(), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
        ) as go:  # fmt: skip
            messages = self._follow(go.stderr or ())
            output, _ = go.communicate()
        if go.returncode:
            last = "".join(f"    {line}" for line in messages[-8:])
            known = (fix for words, fix in FIXES.items() if re.search(words, "".join(messages)))
            fix = next(known, "correct the error and retry")
            raise RehearsalError(f"{self.name}: the build failed\n{last}  fix: {fix}")
        return output.strip()

    def _follow(self, lines: Iterable[str]) -> list[str]:
        """Update the progress display from the stderr lines of a `go` command.

        Count the downloaded modules and compiled packages. Return all other lines, such as errors.
        """
        counts: Counter[str] = Counter()
        others = []
        for line in lines:
            if line.startswith("go: downloading"):
                step = "modules downloaded"
            elif re.fullmatch(r"[\w./~-]+\n", line):
                step = "packages compiled"
            else:
                others.append(line)
                continue
            counts[step] += 1
            STEPS[self.name] = f"{counts[step]} {step}"
        return others


def find_go(module: Path) -> str:
    """Return a Go binary new enough for the module: the system's, or else conda-forge's."""
    needed = re.findall(r"(?m)^go (\S+)", (module / "go.mod").read_text())[0]
    if (own := shutil.which("go")) and _version(own) >= numbers(needed):
        return own
    make(GO)
    if _version(str(GO.bin / "go")) >= numbers(needed):
        return str(GO.bin / "go")
    raise RehearsalError(
        f"building {module.name} requires Go {needed} or newer\n"
        "  fix: install Go (https://go.dev/doc/install), then rerun the command"
    )


def go_root(module: Path) -> Path:
    """Return the GOROOT of the toolchain that builds this module."""
    return Path(_go_env(find_go(module), "GOROOT"))


def numbers(version: str) -> list[int]:
    return [int(part) for part in re.findall(r"\d+", version)[:3]]


def download_modules(source: Path, folder: Path) -> None:
    """Download the dependencies of the module in `source` into the module cache `folder`."""
    variables = _environment() | {"GOMODCACHE": str(folder), "GOFLAGS": "-modcacherw"}
    subprocess.run([find_go(source), "mod", "download"], cwd=source, env=variables, check=True)


def _version(go: str) -> list[int]:
    return numbers(_go_env(go, "GOVERSION"))


def _go_env(go: str, variable: str) -> str:
    command = [go, "env", variable]
    done = subprocess.run(
        command, cwd="/", env=_environment(), capture_output=True, text=True, check=False
    )
    return done.stdout.strip()


def _environment() -> dict[str, str]:
    return os.environ | {
        "GOTOOLCHAIN": "local",  # Never silently download another toolchain.
        "GOFLAGS": "-mod=readonly -buildvcs=false",
        "GOWORK": "off",
        "CGO_ENABLED": "0",
        # The compiler collects no garbage below this size, which takes a fifth off a cold build.
        "GOGC": "off",
        "GOMEMLIMIT": "2GiB",
    }
