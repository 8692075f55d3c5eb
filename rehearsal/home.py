"""Where a rehearsal keeps its things: one folder that `reset` may delete, and one cache outside.

.rehearsal/                 $HONEYDUE_REHEARSAL_HOME, default <repository>/.rehearsal
  bin/                      pulumi, kubectl and docker, as the rehearsal uses them
  pulumi/                   PULUMI_HOME
  state/                    the stack's state: a backend in a folder
  kubeconfig                of a node that runs
  clouds/                   what Hetzner's and Cloudflare's stand-ins know
  nodes/<server id>/        one folder per server: its disk
  edge/                     the authority that vouches for the site's certificates
  app/                      the application's checkout
  registry/                 with IMAGES=1: Gitea and BuildKit
  serve.json                the serving process' ports
  serve.lock                locked while it runs
  logs/                     one file per process
~/.cache/honeydue-rehearsal/  $HONEYDUE_REHEARSAL_CACHE: programs that were downloaded or built
"""

import os
import shutil
from pathlib import Path
from typing import Self

REPOSITORY = Path(__file__).resolve().parent.parent
EXAMPLE = REPOSITORY / "rehearsal" / "app"


class RehearsalError(Exception):
    """Why the rehearsal cannot go on, and the line that fixes it."""


class Home:
    """The folders of one rehearsal. Nothing is made until it is needed."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.programs = root / "bin"
        self.pulumi = root / "pulumi"
        """PULUMI_HOME: the operator's own login and selected stack are left alone."""
        self.state = root / "state"
        self.kubeconfig = root / "kubeconfig"
        self.clouds = root / "clouds"
        self.nodes = root / "nodes"
        self.edge_ca = root / "edge" / "ca.pem"
        """PEM: who vouches for the hosts of a rehearsal."""
        self.serve_file = root / "serve.json"
        self.lock_file = root / "serve.lock"
        self.registry = root / "registry"
        self.logs = root / "logs"

    def machines_own(self, program: str) -> str | None:
        """Where this machine has the program, apart from the rehearsal's."""
        path = [part for part in os.get_exec_path() if Path(part) != self.programs]
        return shutil.which(program, path=os.pathsep.join(path))

    @classmethod
    def current(cls) -> Self:
        chosen = os.environ.get("HONEYDUE_REHEARSAL_HOME")
        return cls(Path(chosen).resolve() if chosen else REPOSITORY / ".rehearsal")


def replace_file(file: Path, text: str, mode: int = 0o666) -> None:
    """Others may be reading or running it: they get the old one or the new one, never a half.
    `mode`: as for `open`, less the umask."""
    file.parent.mkdir(parents=True, exist_ok=True)
    fresh = file.with_name(f"{file.name}.{os.getpid()}.new")
    fresh.unlink(missing_ok=True)  # of a process that was killed, with whatever mode
    fresh.touch(mode=mode)
    fresh.write_text(text, encoding="utf-8")
    fresh.replace(file)


def cache_folder() -> Path:
    """Outside the repository: a clean clone on the same machine finds what was built before."""
    chosen = os.environ.get("HONEYDUE_REHEARSAL_CACHE")
    if chosen:
        return Path(chosen).resolve()
    base = os.environ.get("XDG_CACHE_HOME") or str(Path.home() / ".cache")
    return Path(base) / "honeydue-rehearsal"
