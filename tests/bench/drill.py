"""`make drill`: loses every server, Pulumi's state, the laptop and the database, and brings them
back by the operator's own commands. Writes docs/drill.md."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from rehearsal.database import NAME, Postgres
from rehearsal.environment import STACK, variables
from rehearsal.home import REPOSITORY, Home
from rehearsal.images import release
from rehearsal.lose import lose
from rehearsal.serve import ask, place

PAGE: Final = REPOSITORY / "docs" / "drill.md"
TEXT: Final = """\
# How long a rebuild takes

Written by `make drill` on {date}, on {cores} processors. In a rehearsal every server, Pulumi's
state and the database were deleted. What was left: a fresh clone of this repository, and the
passphrase. Then `ops rebuild` ran, and `ops database restore`:

| minutes | began |
|---|---|
{phases}

{objects} objects of the cluster are back, the public URLs answer, and users have their data.

**A sold-out day.** One server was then deleted while its type was unavailable in every location.
`ops rebuild` listed the alternatives, and its first suggestion was run:

| minutes | |
|---|---|
{sold_out}

Hetzner, Cloudflare, how nodes start, and the containers were
[stand-ins](architecture.md#what-is-real).
At Hetzner add three minutes, in which the servers install K3s.
"""
ROWS: Final = "SELECT n, repeat(md5(n::text), 30) AS text FROM generate_series(1, 100000) AS n"
"""A hundred megabytes."""
PHASE: Final = re.compile(r" *\d+:\d\d  (.+)")
"""What `rebuild` prints as each phase begins."""


def drill(home: Home) -> int:
    """In a rehearsal that runs. The exit code."""
    os.environ.update(variables(home))
    before, server = objects(), Postgres(home.root / "database")
    server.ask(f"DROP TABLE IF EXISTS drill; CREATE TABLE drill AS {ROWS}")
    with tempfile.TemporaryDirectory() as folder:
        clone = Path(folder) / "honeydue"
        subprocess.run(["git", "clone", "--quiet", REPOSITORY, clone], check=True)
        subprocess.run(["make", "setup"], cwd=clone, check=True)
        shutil.copy(REPOSITORY / f"Pulumi.{STACK}.yaml", clone)
        # It writes the images' digests into the settings, which an operator then commits.
        ops(clone, "deploy", release(home), "--yes")
        ops(clone, "database", "backup")
        lose_everything(home, server)
        began = time.monotonic()
        subprocess.run(["pulumi", "stack", "init", STACK], cwd=clone, check=True)
        output = ops(clone, "rebuild", "--yes", "--stack", STACK)
        phases = [(at, phase[1]) for at, line in output if (phase := PHASE.fullmatch(line))]
        phases.append((time.monotonic(), "the database, from last night's backup"))
        output = ops(clone, "database", "restore", "latest", "restored", "--yes")
        switch, up = (shlex.split(line) for _, line in output if line.strip().startswith("pulumi "))
        subprocess.run(switch, cwd=clone, check=True)
        subprocess.run([*up, "--yes"], cwd=clone, check=True)
        phases.append((time.monotonic(), "users have their data again"))
    put_back(server)
    if missing := before - objects():
        print("error: these did not come back:", *sorted(missing), sep="\n  ", file=sys.stderr)
        return 1
    text = TEXT.format(
        date=f"{datetime.now(UTC):%Y-%m-%d}",
        cores=os.cpu_count(),
        phases="\n".join(f"| {clock(at - began)} | {phase} |" for at, phase in phases),
        sold_out=sold_out_day(home),
        objects=len(before),
    )
    PAGE.write_text(text)
    print(f"{len(before)} objects are back; docs/drill.md is written")
    return 0


def sold_out_day(home: Home) -> str:
    """Return the table rows. Afterwards, the rehearsal has its original server type again."""
    file = REPOSITORY / f"Pulumi.{STACK}.yaml"
    original, hetzner = file.read_text(), place(home).hcloud
    ask(hetzner, "PUT", "/sold-out/cx33/all")
    lose(home, "server", "honeydue-2")
    began = time.monotonic()
    blocked = ops(REPOSITORY, "rebuild", "--yes", code=4)
    out_of_dns = next(at for at, line in blocked if "no longer sends users" in line)
    fix = next(line for _, line in blocked if "--server-type" in line)
    replaced, _ = ops(REPOSITORY, *fix.split()[1:])[-1]
    ask(hetzner, "DELETE", "/sold-out")
    lose(home, "server", "honeydue-2")
    file.write_text(original)
    ops(REPOSITORY, "rebuild", "--yes")
    return (
        f"| {clock(out_of_dns - began)} | the dead node is out of DNS |\n"
        f"| {clock(replaced - began)} | its replacement serves users |"
    )


def lose_everything(home: Home, server: Postgres) -> None:
    """The database's vendor has given the operator a new server, which is empty."""
    print(lose(home, "everything"), flush=True)
    server.admin(f"DROP DATABASE {NAME} WITH (FORCE)")
    server.admin(f"CREATE DATABASE {NAME} OWNER {NAME}")


def put_back(server: Postgres) -> None:
    """The database has the name again that the settings of this repository have."""
    assert server.ask("SELECT count(*) FROM drill", database="restored") == "100000"
    server.admin(f"DROP DATABASE {NAME} WITH (FORCE)")
    server.admin(f"ALTER DATABASE restored RENAME TO {NAME}")
    subprocess.run(["pulumi", "up", "--yes", "--skip-preview"], cwd=REPOSITORY, check=True)


def clock(seconds: float) -> str:
    minutes, seconds = divmod(int(seconds), 60)
    return f"{minutes}:{seconds:02}"


def ops(checkout: Path, *words: str, code: int = 0) -> list[tuple[float, str]]:
    """Runs a command, and returns the lines that it prints, each with its time."""
    command = [str(checkout / ".venv" / "bin" / "ops"), *words]
    lines = []
    with subprocess.Popen(command, cwd=checkout, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None  # it is a pipe
        for line in process.stdout:
            print(line, end="", flush=True)
            lines.append((time.monotonic(), line.rstrip("\n")))
    if process.returncode != code:
        raise subprocess.CalledProcessError(process.returncode, command)
    return lines


def objects() -> set[str]:
    """Everything in the cluster that somebody has declared: what a controller makes of it has an
    owner, a Service gets another address, and events and leases pass. Without what new keys change
    in a name."""
    listed = _kubectl("api-resources", "--verbs=list", "--output=name").split()
    passing = ("events", "componentstatuses", "endpoints", "ipaddresses", "leases")
    kinds = ",".join(kind for kind in listed if not kind.startswith(passing))
    objects = json.loads(_kubectl("get", kinds, "--all-namespaces", "--output=json"))["items"]
    keyed = re.compile(r"(honeydue-secrets|honeydue-redis|bootstrap-token)-\w+$")
    return {
        keyed.sub(
            r"\1",
            f"{item['kind']} {item['metadata'].get('namespace', '')}/{item['metadata']['name']}",
        )
        for item in objects
        if not item["metadata"].get("ownerReferences")
    }


def _kubectl(*arguments: str) -> str:
    return subprocess.run(
        ["kubectl", *arguments], check=True, stdout=subprocess.PIPE, text=True
    ).stdout


if __name__ == "__main__":
    sys.exit(drill(Home.current()))
