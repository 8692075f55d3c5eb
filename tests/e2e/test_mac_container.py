"""Run `make rehearse` in a minimal Debian, confined by runc with Docker's defaults.

The container shares this machine's network, trusted CAs and rehearsal cache.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from rehearsal import container
from rehearsal.home import cache_folder
from rehearsal.serve import DATABASE_PORT
from rehearsal.tools import binaries, cache
from tests.e2e.setups import keep_one_node
from tests.support import sampling
from tests.support.operator import Operator

pytestmark = [
    pytest.mark.gate,
    pytest.mark.sampled,
    sampling.only_in_a_sweep,
    pytest.mark.skipif(os.geteuid() != 0, reason="runc needs root"),
]

# https://docs.docker.com/engine/containers/run/#runtime-privilege-and-linux-capabilities
CAPABILITIES: Final = (
    *("AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_RAW"),
    *("NET_BIND_SERVICE", "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT"),
)
REFUSED: Final = ("unshare", "setns", "mount", "umount2", "pivot_root")
CA_BUNDLE: Final = "/authorities.pem"
HEALTHY: Final = "honeydue rehearsal: healthy"
BACK_UP: Final = (
    'eval "$(.venv/bin/python -m rehearsal env)"; '
    f'psql -h "$PWD/.rehearsal/database" -p {DATABASE_PORT} -U honeydue '
    '-c "CREATE TABLE notes ()"; '
    "ops database backup; ops database verify"
)


@pytest.fixture
def root(tmp_path: Path) -> Iterator[Path]:
    """Yield a root file system with a checkout in /checkout that is configured for one node."""
    root = tmp_path / "rootfs"
    subprocess.run(
        ["debootstrap", "--variant=minbase", "bookworm", root],
        check=True,
        stdout=subprocess.DEVNULL,
    )
    shutil.copy("/etc/ssl/certs/ca-certificates.crt", f"{root}{CA_BUNDLE}")
    shutil.copy("/etc/hosts", root / "etc")
    operator = Operator.in_folder(root)
    (operator.checkout / ".venv").unlink()
    keep_one_node(operator)
    yield root
    shutil.rmtree(root)


def run(root: Path, *command: str) -> str:
    """Run a command that must succeed. All its processes end with it."""
    file = root.with_name("config.json")
    file.unlink(missing_ok=True)
    subprocess.run(["runc", "spec"], cwd=root.parent, check=True)
    spec = json.loads(file.read_text())
    capabilities = [f"CAP_{name}" for name in CAPABILITIES]
    variables = {
        "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
        "HONEYDUE_REHEARSAL_CACHE": cache_folder(),
        **dict.fromkeys(("SSL_CERT_FILE", "PIP_CERT", "CURL_CA_BUNDLE"), CA_BUNDLE),
    }
    spec["process"] = {
        "args": command,
        "cwd": "/checkout",
        "env": [f"{name}={value}" for name, value in variables.items()],
        "user": {"uid": 0, "gid": 0},
        "capabilities": dict.fromkeys(("bounding", "effective", "permitted"), capabilities),
    }
    spec["root"]["readonly"] = False
    # Omit the official providers, to also test a first run with our fakes.
    for marker in cache_folder().glob("*/.made"):
        if not marker.parent.name.startswith(binaries.KUBERNETES_PLUGIN.name):
            folder = str(marker.parent)
            spec["mounts"].append(
                {"source": folder, "destination": folder, "options": ["bind", "ro"]}
            )
    linux = spec["linux"]
    linux["namespaces"].remove({"type": "network"})
    refusal = {"names": REFUSED, "action": "SCMP_ACT_ERRNO"}
    linux["seccomp"] = {"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [refusal]}
    file.write_text(json.dumps(spec))
    done = subprocess.run(
        ["runc", f"--root={root.parent}/runc", "run", f"honeydue-test-{os.getpid()}"],
        cwd=root.parent, input="", capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_the_rehearsal_comes_up_with_the_newest_python(
    root: Path,
) -> None:
    cache.make(binaries.PYTHON)
    assert "not permitted" in run(root, "sh", "-c", "! unshare --user true 2>&1")
    python = f"PYTHON={binaries.PYTHON.bin}/python3.14"
    script = f".venv/bin/python --version; make rehearse; {BACK_UP}"
    output = run(root, "env", python, "sh", "-c", container.RUN, "sh", "sh", "-ec", script)
    assert "Python 3.14" in output
    assert HEALTHY in output
