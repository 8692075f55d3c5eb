"""A rehearsal on a Mac: in a Linux container of the operator's own Docker.

Kubernetes and the nodes' many loopback addresses need Linux. So elsewhere the commands of this
repository run in a container. `CONTAINER=1` asks for the same on Linux.

Each checkout has one container, which lives until `reset`. It sees the repository at the same path.
`.venv` and `.rehearsal` are its own, and all of them share one volume with everything that was
downloaded or built. One loopback port is published, for browsers.
After `eval "$(python -m rehearsal env)"` its
`pulumi`, `kubectl` and `python -m ops` are scripts that run these commands in the container.
"""

import hashlib
import os
import platform
import shlex
import shutil
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from rehearsal.home import REPOSITORY, RehearsalError, replace_file

NAME: Final = f"honeydue-rehearsal-{hashlib.sha256(str(REPOSITORY).encode()).hexdigest()[:8]}"
IMAGE: Final = "debian:bookworm-slim"
SCRIPTS: Final = REPOSITORY / ".rehearsal" / "container"
"""On the Mac, whose `.rehearsal` holds nothing else."""
PYTHON: Final = str(REPOSITORY / ".venv" / "bin" / "python")
"""On the Mac and in the container, each of which has its own."""
REHEARSAL: Final = (PYTHON, "-m", "rehearsal")
INSTALLED: Final = Path("/installed")
"""Only the container has this file."""

# Runs "$@". Before it, installs what is missing; what else it needs, `make` itself installs.
RUN: Final = """\
{
  [ -e /installed ] || {
    export DEBIAN_FRONTEND=noninteractive
    dpkg --configure -a && apt-get -qq update &&
    apt-get -qq install --no-install-recommends make git ca-certificates python3-venv >/dev/null &&
    git config --system safe.directory '*' && # the repository's owner is the operator
    touch /installed
  } && make --silent setup-rehearsal
} >&2 || exit
exec "$@"
"""
SCRIPT: Final = """\
#!/bin/sh
# Written by `python -m rehearsal env`: runs the command in the container of the rehearsal.
{first}folder=$(pwd -P)
case $folder/ in {repository}/*) ;; *) folder={repository} ;; esac
[ "$(docker ps --all --filter='name=^{name}$' --format='{{{{.State}}}}')" = running ] || {{
  echo "error: this shell works on the rehearsal, which does not run" >&2
  echo "  fix: make rehearse; for production, open a new shell" >&2
  exit 1
}}
terminal=false
[ -t 0 ] && [ -t 1 ] && terminal=true
exec docker exec --interactive --tty=$terminal --workdir "$folder" {variables} {name} {program} "$@"
"""


def wanted() -> bool:
    return sys.platform != "linux" or bool(os.environ.get("CONTAINER"))


def main(arguments: Sequence[str]) -> int:
    """`python -m rehearsal …`, in the container."""
    match arguments:
        case ["env"]:
            return env()
        case ["down"]:
            return down()
        case ["reset"]:
            return reset()
        case [] | ["--images"]:
            return run(["make", "rehearse", *(["IMAGES=1"] if arguments else [])])
    return run([*REHEARSAL, *arguments])


def run(command: Sequence[str]) -> int:
    """The command's exit code."""
    images = bool({"IMAGES=1", "test-gate"} & {*command})
    start(images, _checkouts(command) if images else ())
    terminal = ["--tty", "--env=TERM"] if sys.stdin.isatty() and sys.stdout.isatty() else []
    return docker("exec", "--interactive", *terminal, NAME, "sh", "-c", RUN, "sh", *command)


def _checkouts(command: Sequence[str]) -> list[Path]:
    """Those of `make rehearse STACK=prod`, which the container has to see."""
    for stack in (word.removeprefix("STACK=") for word in command if word.startswith("STACK=")):
        from rehearsal.own_stack import checkouts  # noqa: PLC0415 - it needs the virtualenv

        with suppress(RehearsalError):  # The container reports it.
            return sorted(checkouts(stack) - {REPOSITORY})
    return []


def env() -> int:
    """What `env` prints in the container; but PATH leads to scripts that run commands there."""
    start()
    ask = ["docker", "exec", NAME, "sh", "-c", RUN, "sh", *REHEARSAL, "env"]
    result = subprocess.run(ask, stdout=subprocess.PIPE, text=True, check=False)
    if result.returncode:
        return result.returncode
    lines = result.stdout.splitlines()
    exported = dict(line.removeprefix("export ").split("=", 1) for line in lines)
    variables = " ".join(f"--env={name}" for name in ("TERM", *exported) if name != "PATH")
    for name in ("pulumi", "kubectl", "ops", "python", "python3"):
        python = name.startswith("python")
        text = SCRIPT.format(
            # Whatever else the operator's Python is asked for, it does itself.
            first=f'[ "$1 $2" = "-m ops" ] || exec {shlex.quote(sys.executable)} "$@"\n' * python,
            repository=shlex.quote(str(REPOSITORY)),
            variables=f"{variables} --env=PATH={exported['PATH']}",
            name=NAME,
            program=shlex.quote(PYTHON) if python else name,
        )
        replace_file(SCRIPTS / name, text, 0o755)
    rest = [part for part in os.get_exec_path() if Path(part) != SCRIPTS]
    # With all other variables: a program that is not ours must not find production by mistake.
    exported |= {"PATH": shlex.quote(os.pathsep.join([str(SCRIPTS), *rest])), "CONTAINER": "1"}
    print("\n".join(f"export {name}={value}" for name, value in exported.items()))
    return 0


def down() -> int:
    if state() != "running":
        print("nothing was running")
        return 0
    return run([*REHEARSAL, "down"]) or docker("stop", NAME)


def reset() -> int:
    """Everything that the container has for itself is deleted with it."""
    shutil.rmtree(SCRIPTS, ignore_errors=True)
    if state() and (code := docker("rm", "--force", "--volumes", NAME)):
        return code
    print(f"{NAME} is deleted; what it has downloaded or built is kept")
    return 0


def start(images: bool = False, checkouts: Sequence[Path] = ()) -> None:
    """Makes the container, or starts it again. Ends this program when Docker cannot."""
    status = state()
    if status and images and not privileged():
        sys.exit(
            "error: this rehearsal's container may not build images\n"
            "  fix: make reset\n  then run this again"
        )
    if status == "running":
        return
    print(f"this runs in a Linux container of your Docker, {NAME}", file=sys.stderr, flush=True)
    if status:
        code = docker("start", NAME)
    else:
        SCRIPTS.mkdir(parents=True, exist_ok=True)  # Docker would make it as root
        volumes = [f"{REPOSITORY}:{REPOSITORY}", f"{REPOSITORY}/.venv", f"{REPOSITORY}/.rehearsal"]
        volumes.append("honeydue-rehearsal-cache:/root")
        volumes += [f"{folder}:{folder}:ro" for folder in checkouts]
        if cache := os.environ.get("HONEYDUE_REHEARSAL_CACHE"):
            volumes.append(f"{Path(cache).resolve()}:/root/.cache/honeydue-rehearsal")
        code = docker(
            *("run", "--detach", "--init", *network_options(), f"--name={NAME}"),
            # BuildKit mounts, and runs its steps in control groups of their own.
            *(["--privileged", "--cgroupns=host"] if images else []),
            *(f"--volume={volume}" for volume in volumes),
            *(f"--workdir={REPOSITORY}", IMAGE, "sleep", "infinity"),
        )
    if code:
        sys.exit(code)


def network_options() -> list[str]:
    """On a Mac, Docker's host network is that of a virtual machine, which no browser reaches."""
    if platform.system() == "Linux":
        return ["--network=host"]
    port = 23_000 + int(NAME[-8:], 16) % 1000
    return [f"--publish=127.0.0.1:{port}:{port}", f"--env=HONEYDUE_REHEARSAL_PORT={port}"]


def readable(file: Path) -> str:
    """What the operator types or opens to read a file of the rehearsal."""
    return f"docker exec {NAME} cat {file}" if INSTALLED.exists() else str(file)


def state() -> str:
    """Of the container, as Docker says it: running, exited… Empty when there is none."""
    if not shutil.which("docker"):
        sys.exit(
            "error: a rehearsal runs on Linux, or in a container, and there is no Docker here\n"
            "  fix: install and start Docker Desktop (docker.com) or OrbStack (orbstack.dev);"
            " on Linux: apt-get install docker.io"
        )
    asked = subprocess.run(
        ["docker", "ps", "--all", f"--filter=name=^{NAME}$", "--format={{.State}}"],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    if asked.returncode:
        sys.exit(
            f"error: Docker does not answer: {asked.stderr.strip()}\n"
            "  fix: start Docker Desktop or OrbStack; on Linux: systemctl start docker"
        )
    return asked.stdout.strip()


def privileged() -> bool:
    ask = ["docker", "inspect", "--format={{.HostConfig.Privileged}}", NAME]
    return subprocess.run(ask, capture_output=True, text=True, check=False).stdout == "true\n"


def docker(*arguments: str) -> int:
    """The exit code. What a command in the container prints is passed on, Docker's own is not."""
    out = None if arguments[0] == "exec" else subprocess.DEVNULL
    return subprocess.run(["docker", *arguments], stdout=out, check=False).returncode


if __name__ == "__main__":
    sys.exit(run(sys.argv[1:]))
