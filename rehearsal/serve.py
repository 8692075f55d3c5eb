"""Where a rehearsal's stand-ins answer, and the process that serves them (rehearsal/fakes.py).

    place(home)            its ports and loopback addresses
    addresses(home)        the same as environment variables
    ensure_serving(home)   starts it in the background: returns when it answers
    down(home)             ends it and every program of every node; the state stays
    reset(home)            deletes the state too

Ports and addresses are chosen once per home and kept in serve.json: they stand in the stack's state
(kubeconfig, DNS records), so they must be the same next week.
"""

import contextlib
import fcntl
import hashlib
import json
import os
import shutil
import signal
import struct
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any, Final

import httpx

from rehearsal.home import REPOSITORY, Home, RehearsalError, replace_file

FORMAT: Final = 9
"""Of a home. It grows when the stand-ins keep their records in another form."""
REGISTRY_PORT: Final = 5443
"""The same in every home, since Pulumi.rehearsal.yaml names it: one at a time has real images."""
DATABASE_PORT: Final = 15432  # This machine may have its own PostgreSQL on the default port.
FIRST_PORT: Final = 20_000
PORTS: Final = 10
"""Three of ours, and one for each plugin."""
FIRST_BLOCK: Final = 64
PLACES: Final = 187
GO_RUNTIME: Final = {"GOGC": "400"}
"""Pulumi, Kubernetes and etcd collect garbage less often. A rehearsal then takes a tenth less
processor time, and 700 MB more memory."""
START_SECONDS: Final = 120.0
END_SECONDS: Final = 60.0
"""How long the nodes may take to stop their API servers, before they are killed."""
RUNS, ANSWERS = 0, 1
"""The bytes of serve.lock that the serving process locks: at its start, and when it answers."""


@dataclass(frozen=True)
class Place:
    """Where a home's stand-ins listen: the servers on 127.<block>.0.0/16, the others on PORTS ports
    of 127.0.0.1. Both follow from the home's path, so that a shell that was led here stays so after
    `down` or `reset`."""

    hcloud: int  # the first port
    block: int
    registry: int | None = None  # None: this home was never asked for images

    @property
    def cloudflare(self) -> int:
        return self.hcloud + 1

    @property
    def edge(self) -> int:
        return self.hcloud + 2

    @property
    def plugins(self) -> int:
        """The first one's."""
        return self.hcloud + 3

    @property
    def images(self) -> str:
        """The made-up registry and Docker daemon."""
        return f"127.{self.block}.255.254:5000"

    @property
    def database(self) -> str:
        return f"127.{self.block}.255.254"

    @property
    def browser(self) -> tuple[str, int]:
        """The address and port for browsers. A container gets those that Docker publishes."""
        if published := os.environ.get("HONEYDUE_REHEARSAL_PORT"):
            return "0.0.0.0", int(published)
        return "127.0.0.1", FIRST_PORT + PLACES * PORTS + self.block

    @property
    def s3(self) -> str:
        """The last address of the block: the servers get theirs from the first on."""
        return f"127.{self.block}.255.254:9000"


# --- where -----------------------------------------------------------------------------------


def place(home: Home) -> Place:
    """The home's place: what serve.json says, else chosen free now and written there."""
    if saved := read(home).get("place"):
        return Place(**saved)
    listening = set(_listening())
    # Two homes that are both off rarely begin at the same number.
    first = int.from_bytes(hashlib.sha256(str(home.root).encode()).digest()[:4], "big")
    for number in range(first, first + PLACES):
        assigned = Place(FIRST_PORT + number % PLACES * PORTS, FIRST_BLOCK + number % PLACES)
        ports = range(assigned.hcloud, assigned.hcloud + PORTS)
        if not any(block == assigned.block or port in ports for block, port in listening):
            write(home, {"format": FORMAT, "place": asdict(assigned)})
            return assigned
    raise RehearsalError(
        "rehearsals listen on every address that there is for them\n"
        "  fix: end one that is not needed: python -m rehearsal down"
    )


def _listening() -> Iterator[tuple[int, int]]:
    """Of each address 127.x.0.0 on which something listens: x, and the port."""
    for line in Path("/proc/net/tcp").read_text().splitlines()[1:]:
        fields = line.split()
        host, _, port = fields[1].partition(":")
        address = bytes.fromhex(host)[::-1]  # little-endian there
        if fields[3] == "0A" and address[0] == 127:  # 0A: LISTEN
            yield address[1], int(port, 16)


def stack(home: Home) -> str:
    """The name of its stack: `rehearsal` for the sample, or `rehearsal-prod` (own_stack.py)."""
    return "-".join(filter(None, ("rehearsal", read(home).get("original"))))


def refuse_older(home: Home) -> None:
    """Raises RehearsalError when an older version of this repository left a rehearsal here."""
    if home.serve_file.exists() and read(home).get("format") != FORMAT:
        raise RehearsalError(
            f"{home.root} is of an older version of this repository, which Pulumi cannot go on with"
            "\n  fix: make reset; it deletes that rehearsal, which has nothing real in it"
        )


def addresses(home: Home) -> dict[str, str]:
    """Where the vendors, the site and our plugins answer."""
    at = place(home)
    variables = {
        "HCLOUD_ENDPOINT": f"http://127.0.0.1:{at.hcloud}/v1",
        "CLOUDFLARE_BASE_URL": f"http://127.0.0.1:{at.cloudflare}/client/v4",
        "HONEYDUE_EDGE": f"127.0.0.1:{at.edge},{home.edge_ca}",
        "HONEYDUE_ORIGIN_PULL_CA": str(home.edge_ca),
        "DOCKER_HOST": f"tcp://{at.images}",
        "HONEYDUE_REGISTRY": f"http://{f'127.0.0.1:{at.registry}' if at.registry else at.images}",
        "HONEYDUE_K3S": f"http://127.0.0.1:{at.hcloud}/_rehearsal",
        "HONEYDUE_S3": f"http://{at.s3}",
    }
    if plugins := read(home).get("plugins"):
        ports = ",".join(f"{package}:{port}" for package, port in plugins.items())
        variables["PULUMI_DEBUG_PROVIDERS"] = ports
        # Without a network each command would try for a minute to download what is not needed.
        variables["PULUMI_DISABLE_AUTOMATIC_PLUGIN_ACQUISITION"] = "true"
    return variables


def read(home: Home) -> dict[str, Any]:
    """serve.json; empty when there is none."""
    try:
        content = json.loads(home.serve_file.read_text())
        return content if isinstance(content, dict) else {}
    except (OSError, ValueError):
        return {}


def write(home: Home, changed: dict[str, Any]) -> None:
    replace_file(home.serve_file, json.dumps(read(home) | changed, indent=2) + "\n")


# --- who -------------------------------------------------------------------------------------


def serving(home: Home, how: int = ANSWERS) -> int | None:
    """The id of the process that serves this home and ANSWERS, or at least RUNS.

    The kernel knows who holds a lock, and takes it back when that process ends in whatever way.
    The serving process itself must not ask: it would lose the lock by closing the file."""
    question = struct.pack("hhqqi", fcntl.F_WRLCK, os.SEEK_SET, how, 1, 0)  # C's `struct flock`
    with contextlib.suppress(FileNotFoundError), home.lock_file.open("rb") as lock:
        answer = fcntl.fcntl(lock, fcntl.F_GETLK, question)
        kind, _, _, _, process = struct.unpack("hhqqi", answer)
        return None if kind == fcntl.F_UNLCK else int(process)
    return None


def ask(port: int, method: str, path: str, seconds: float = 30) -> Any:
    """The operator's side of the stand-in on this port."""
    url = f"http://127.0.0.1:{port}/_rehearsal{path}"
    try:
        answer = httpx.request(method, url, timeout=seconds, verify=False, trust_env=False)
        content = answer.json()
    except (httpx.HTTPError, ValueError) as error:
        raise RehearsalError(
            f"the stand-ins do not answer ({error})\n  fix: make rehearse"
        ) from None
    if answer.is_error:
        raise RehearsalError(f"the stand-in refused {method} {path}: {content}")
    return content


# --- in the background -----------------------------------------------------------------------


def ensure_serving(home: Home) -> int:
    """Starts the serving process unless it is there, and waits until it answers. Its id."""
    if running := serving(home):
        return running
    home.logs.mkdir(parents=True, exist_ok=True)
    log = home.logs / "serve.log"
    with log.open("ab") as out:
        child = subprocess.Popen(
            [sys.executable, "-m", "rehearsal.fakes"],
            cwd=REPOSITORY,
            env=os.environ | GO_RUNTIME | {"HONEYDUE_REHEARSAL_HOME": str(home.root)},
            stdin=subprocess.DEVNULL,
            stdout=out,
            stderr=subprocess.STDOUT,
            start_new_session=True,  # it outlives us, and a Ctrl-C here is not for it
        )
    limit = time.monotonic() + START_SECONDS
    while time.monotonic() < limit:
        if running := serving(home):
            # Detached on purpose: Popen must not warn that it still runs.
            child.returncode = 0
            return running
        if child.poll() is not None and not serving(home, RUNS):  # nor does somebody else start it
            why = log.read_text(errors="replace").rpartition("error: ")[2]
            raise RehearsalError(f"{why.strip()[-1000:]}\n  see {log}")
        time.sleep(0.05)
    child.kill()  # it may not listen; all that it has started ends with it
    child.wait()
    raise RehearsalError(f"the stand-ins did not answer within {START_SECONDS:.0f} s; see {log}")


def ensure_registry(home: Home) -> None:
    """Lets the serving process run the registry and the builder from now on."""
    at = replace(place(home), registry=REGISTRY_PORT)
    write(home, {"place": asdict(at)})
    ensure_serving(home)
    if error := ask(at.hcloud, "POST", "/registry", START_SECONDS * 3).get("error"):
        raise RehearsalError(error)


def down(home: Home) -> bool:
    """Ends the serving process, and with it every program of every node. The state stays. False:
    nothing was running."""
    ran = False
    for number in (signal.SIGTERM, signal.SIGKILL):
        limit = time.monotonic() + END_SECONDS
        if process := serving(home, RUNS):
            ran = True
            with contextlib.suppress(ProcessLookupError):
                os.kill(process, number)
        while serving(home, RUNS) and time.monotonic() < limit:
            time.sleep(0.02)
    return ran


def reset(home: Home) -> None:
    """`down`, and everything of the rehearsal is deleted but the cache of programs."""
    down(home)
    named = (
        home.programs,
        home.pulumi,
        home.state,
        home.clouds,
        home.nodes,
        home.registry,
        home.logs,
    )
    others = (home.root / name for name in ("app", "database", "old", "placeholder"))
    for folder in (*named, home.edge_ca.parent, *others):
        shutil.rmtree(folder, ignore_errors=True)
    if read(home).get("original"):
        (REPOSITORY / f"Pulumi.{stack(home)}.yaml").unlink(missing_ok=True)
    files = (home.serve_file, home.lock_file, home.kubeconfig)
    for file in files:
        file.unlink(missing_ok=True)
    with contextlib.suppress(OSError):  # not ours alone, or already gone: then it stays
        home.root.rmdir()
