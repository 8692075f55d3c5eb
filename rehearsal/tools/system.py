"""Installs the system packages that the rehearsal and its tests need.

    python -m rehearsal.tools.system rehearsal tests images

As root on Debian or Ubuntu, installs missing packages. Otherwise prints the install command and
fails.
"""

import os
import shutil
import subprocess
import sys
from collections.abc import Sequence
from typing import Final

PACKAGES: Final = {
    # Downloads need curl, nodes openssl, and the scripts of the pods run in busybox's shell.
    # The lock of `ops` needs ps, `ops init` ssh-keygen, and the audit jq.
    "rehearsal": {
        "git": "git",
        "curl": "curl",
        "openssl": "openssl",
        "setpriv": "util-linux",
        "ps": "procps",
        "ssh-keygen": "openssh-client",
        "jq": "jq",
        "busybox": "busybox-static",
    },
    "tests": {"shellcheck": "shellcheck", "pgbouncer": "pgbouncer"},
    # The first six run build steps and containers, and a test runs the metrics agent vmagent.
    "images": {
        "runc": "runc",
        "containerd": "containerd",
        "ip": "iproute2",
        "iptables": "iptables",
        "ipset": "ipset",
        "/usr/lib/cni/bridge": "containernetworking-plugins",
        "vmagent": "victoria-metrics",
        "debootstrap": "debootstrap",  # for the test of the Mac's container
        "/lib/systemd/systemd-networkd": "systemd",  # tests a late network interface
    },
}
"""For each use, the required binaries and the Debian packages that provide them."""


def missing(uses: Sequence[str]) -> list[str]:
    """Return the Debian packages to install for `uses`, which are keys of PACKAGES."""
    path = os.pathsep.join([*os.get_exec_path(), "/usr/sbin", "/sbin"])
    return [
        package
        for use in uses
        for program, packages in PACKAGES[use].items()
        if not shutil.which(program, path=path)
        for package in packages.split()
    ]


def install(packages: Sequence[str]) -> None:
    """Install the packages with apt, or exit and print the command to run manually."""
    command = ["apt-get", "install", "--yes", "--no-install-recommends", *packages]
    why = ""
    if os.geteuid() == 0 and shutil.which("apt-get"):
        print(f"installing {', '.join(packages)} (apt-get)", flush=True)
        for step in (["apt-get", "update"], command):
            done = subprocess.run(
                step, env=os.environ | {"DEBIAN_FRONTEND": "noninteractive"},
                stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True, check=False,
            )  # fmt: skip
            errors = done.stderr.splitlines()
            why = f"  {errors[-1]}\n" if errors else ""
        if done.returncode == 0:
            return
    sys.exit(
        f"error: missing packages: {', '.join(packages)}\n{why}  fix: sudo {' '.join(command)}"
    )


def dying_with_parent(command: Sequence[str], signal: str = "KILL") -> list[str]:
    """Wrap a command so that it receives `signal` when the thread that started it exits.

    This ensures that a killed rehearsal leaves no processes behind.
    """
    return [shutil.which("setpriv") or "setpriv", "--pdeathsig", signal, "--", *command]


def install_missing(*uses: str) -> None:
    if sys.platform == "linux" and (absent := missing(uses)):
        install(absent)


if __name__ == "__main__":
    install_missing(*sys.argv[1:])
