"""The last step of `make setup`: installs the tested Pulumi CLI into the virtualenv."""

from __future__ import annotations

import shutil
import socket
import sys
from pathlib import Path
from typing import Final

from pulumi.automation import PulumiCommand

from honeydue.clients.pulumi import cli
from honeydue.local import tools

TIMEOUT_SECONDS: Final = 5


def install(virtualenv: Path) -> None:
    """Install the CLI if it is missing. A failed download is only a warning."""
    version = cli.supported_version()
    # Pulumi's installer may clear the `bin` directory of its root, so it gets its own.
    root = virtualenv / "pulumi" / str(version)
    if not root.exists():
        print(f"downloading Pulumi {version}", flush=True)
    try:
        PulumiCommand.install(root=str(root), version=version)
    except Exception as error:  # The SDK passes on the errors of urllib and of the installer.
        print(f"warning: Pulumi {version} could not be downloaded: {error}", file=sys.stderr)
        print(_fallback(virtualenv), file=sys.stderr)
        return
    # Link the language host too, because Pulumi prefers one on the PATH, such as Homebrew's.
    for binary in (root / "bin").iterdir():
        link = virtualenv / "bin" / binary.name
        link.unlink(missing_ok=True)
        link.symlink_to(binary)


def _fallback(virtualenv: Path) -> str:
    if other := shutil.which("pulumi", path=virtualenv / "bin") or shutil.which("pulumi"):
        return f"  {other} will be used instead. To retry: make setup"
    return (
        "  There is no `pulumi` on the PATH either. Only the rehearsal works without one.\n"
        f"  fix: rerun `make setup`, or install it {tools.install('pulumi')}"
    )


if __name__ == "__main__":
    socket.setdefaulttimeout(TIMEOUT_SECONDS)  # The SDK requests the installer without a timeout.
    install(Path(sys.prefix))
