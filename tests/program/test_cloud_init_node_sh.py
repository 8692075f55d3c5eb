"""Test node.sh under bash, with stub commands and a prefix for its paths."""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from honeydue.k3s import cloud_init
from tests.support.boots import boot

SCRIPT = Path(cloud_init.__file__).with_name("node.sh")
NIC = "3: enp7s0    inet 10.10.1.12/32 brd 10.10.1.12 scope global dynamic enp7s0\n"
BINARY = b"#!/bin/sh\n"
SHA256 = hashlib.sha256(BINARY).hexdigest()
CURL = r"""
for word in "$@"; do case "$word" in https://*) url="$word" ;; esac; done
name="$(printf '%s' "${url#https://}" | sed 's/:6443//' | tr / _)"
file="$ROOT/answers/$name"
[ -e "$file" ] || exit 7
left="$(cat "$file.refuse")"
if [ "$left" -gt 0 ]; then echo $((left - 1)) >"$file.refuse"; exit 7; fi
cat "$file"
"""


@dataclass
class Machine:
    """A node's disk, with stub commands that read responses from files and record their calls.

    The curl stub reads the response body from answers/<host><path with _>. If that file is missing,
    it exits with code 7 (connection refused).
    """

    root: Path

    def __post_init__(self) -> None:
        for folder in ("etc/honeydue", "bin", "answers", "etc/rancher/k3s/config.yaml.d"):
            (self.root / folder).mkdir(parents=True)
        self.stub("sleep", "exit 0")
        for service_configs in ("iptables", "ip6tables"):
            self.stub(service_configs, 'case "$*" in *" -C "*) exit 1;; esac')
        self.stub("curl", CURL)
        self.stub("ip", "exit 0")
        self.stub("networkctl", "exit 0")
        (self.root / "node.sh").write_text(cloud_init._script())

    @property
    def data(self) -> Path:
        """Return etcd's data directory."""
        return self.root / "var/lib/rancher/k3s/server/db/etcd/member/wal"

    def stub(self, name: str, body: str, folder: str = "bin") -> None:
        path = self.root / folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(
            f'#!/usr/bin/env bash\nROOT="{self.root}"\necho "{name} $*" >>"$ROOT/calls"\n{body}\n'
        )
        path.chmod(0o755)

    def set_response(self, address: str, body: str | bytes, *, after: int = 0) -> None:
        """Set a URL's response. The first `after` connections are refused."""
        file = self.root / "answers" / address.replace("/", "_")
        file.write_bytes(body if isinstance(body, bytes) else body.encode())
        file.with_name(f"{file.name}.refuse").write_text(str(after))

    def dies(self, address: str) -> None:
        (self.root / "answers" / f"{address}_ping").unlink()

    def run(self, step: str, number: int = 2, **settings: str) -> subprocess.CompletedProcess[str]:
        node_env = self.root / "etc/honeydue/node.env"
        if not node_env.exists():  # cloud-init writes it once
            node_env.write_text(cloud_init.node_env(boot(number)))
        with node_env.open("a") as file:
            file.writelines(f"{key}={value!r}\n" for key, value in settings.items())
        return subprocess.run(
            ["bash", str(self.root / "node.sh"), step],
            env={
                "PATH": f"{self.root}/bin:{os.environ['PATH']}",
                "HONEYDUE_ROOT": str(self.root),
                "HONEYDUE_PAUSE": "0",
            },
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )

    def must(self, step: str, number: int = 2, **settings: str) -> str:
        """Run the script, assert that it succeeds, and return its output."""
        done = self.run(step, number, **settings)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def calls(self, command: str) -> list[str]:
        log = self.root / "calls"
        lines = log.read_text().splitlines() if log.exists() else []
        return [line for line in lines if line.startswith(f"{command} ")]

    def drop_in(self, name: str) -> str | None:
        path = self.root / "etc/rancher/k3s/config.yaml.d" / name
        return path.read_text() if path.exists() else None

    @property
    def joined(self) -> str:
        """Return the peer that the node joined, or "" if it bootstrapped a cluster."""
        return (self.drop_in("20-join.yaml") or "").partition(":6443")[0].partition("//")[2]


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path / "root")


@pytest.mark.skipif(not shutil.which("shellcheck"), reason="shellcheck is not installed")
def test_the_script_passes_shellcheck() -> None:
    subprocess.run(["shellcheck", str(SCRIPT)], check=True)


# --- metadata, install, network ---


def added_rules(machine: Machine) -> list[str]:
    calls = machine.calls("iptables") + machine.calls("ip6tables")
    return [call for call in calls if " -I " in call]


def test_pods_are_kept_from_the_metadata_service(machine: Machine) -> None:
    """The metadata service exposes user_data, which contains all keys.

    Root needs access to the service until the private NIC is configured.
    """
    machine.must("metadata")
    assert added_rules(machine) == [
        "iptables -w -t raw -I PREROUTING -d 169.254.169.254 -j DROP",
        "iptables -w -t raw -I OUTPUT -d 169.254.169.254 -m owner ! --uid-owner 0 -j DROP",
        "ip6tables -w -t raw -I PREROUTING -d fe80::a9fe:a9fe -j DROP",
        "ip6tables -w -t raw -I OUTPUT -d fe80::a9fe:a9fe -m owner ! --uid-owner 0 -j DROP",
    ]


def nic(machine: Machine, *, after: int) -> None:
    (machine.root / "nic").write_text(NIC)
    (machine.root / "nic.wait").write_text(str(after))
    mtu = machine.root / "sys/class/net/enp7s0/mtu"
    mtu.parent.mkdir(parents=True)
    mtu.write_text("1500")
    machine.stub(
        "ip",
        'case "$*" in *addr*) n=$(cat "$ROOT/nic.wait"); '
        'if [ "$n" -gt 0 ]; then echo $((n - 1)) >"$ROOT/nic.wait"; else cat "$ROOT/nic"; fi;; '
        "esac",
    )


def test_the_private_nic_is_waited_for_and_then_root_needs_no_metadata(machine: Machine) -> None:
    nic(machine, after=3)
    machine.must("network")
    assert "to 10.10.1.12/32" in machine.calls("ip")[0]
    assert machine.drop_in("10-network.yaml") == "flannel-iface: enp7s0\n"
    assert "ip link set dev enp7s0 mtu 1450" in machine.calls("ip"), "Hetzner's carry no more"
    assert added_rules(machine) == [
        "iptables -w -t raw -I OUTPUT -d 169.254.169.254 -j DROP",
        "ip6tables -w -t raw -I OUTPUT -d fe80::a9fe:a9fe -j DROP",
    ]


def test_a_missing_private_address_is_reported(machine: Machine) -> None:
    nic(machine, after=1000)
    result = machine.run("network", NETWORK_SECONDS="20")
    assert result.returncode == 1
    assert "no interface has 10.10.1.12 after 20 s" in result.stderr
    assert added_rules(machine) == []


def test_k3s_is_installed_once_and_only_with_the_right_checksum(machine: Machine) -> None:
    address = "github.com/k3s-io/k3s/releases/download/v1.2.3%2Bk3s1/k3s"
    machine.set_response(address, b"evil")
    result = machine.run("install", K3S_SHA256=SHA256)
    assert result.returncode == 1
    assert f"the K3s binary does not match sha256 {SHA256}: not installed" in result.stderr
    installed = machine.root / "usr/local/bin/k3s"
    assert not installed.exists()
    machine.set_response(address, BINARY)
    machine.must("install")
    assert installed.read_bytes() == BINARY
    before = machine.calls("curl")
    machine.must("install")
    assert machine.calls("curl") == before


# --- join ---


def bootstrap_node(machine: Machine) -> None:
    """Set up a bootstrap node on which K3s has been ready once."""
    node_env = machine.root / "etc/honeydue/node.env"
    command = cloud_init.BOOTSTRAPPED.removeprefix("ExecStartPost=-")
    subprocess.run([*command.split()[:-1], node_env], check=True)


def test_the_first_node_bootstraps_a_cluster_unless_a_peer_responds(
    machine: Machine,
) -> None:
    assert "bootstrapping it" in machine.must("join", number=1)
    assert machine.joined == ""
    machine.set_response("10.10.1.12/ping", "pong")
    machine.must("join", number=1)
    assert machine.joined == "10.10.1.12", "its data was lost before it was ready once"


def test_joining_node_trusts_only_peers_with_the_clusters_ca(machine: Machine) -> None:
    machine.set_response("10.10.1.11/ping", "<html>")  # something else on that port
    machine.set_response("10.10.1.13/ping", "pong", after=14)
    machine.must("join")
    assert machine.joined == "10.10.1.13"
    for call in machine.calls("curl"):
        assert f"--cacert {machine.root}/var/lib/rancher/k3s/server/tls/server-ca.crt" in call
        assert "--insecure" not in call


def test_a_node_that_was_ready_once_never_bootstraps_again(machine: Machine) -> None:
    """Its data was deleted manually, or its etcd member was removed.

    K3s by itself would then move the data aside and bootstrap a second cluster.
    """
    machine.must("join", number=1)
    bootstrap_node(machine)
    machine.set_response("10.10.1.12/ping", "pong", after=40)  # more than three minutes
    machine.must("join", number=1)
    assert machine.joined == "10.10.1.12"
    machine.data.mkdir(parents=True)
    etcd = machine.data.parents[1]
    machine.dies("10.10.1.12")
    machine.must("join", number=1)
    assert machine.data.exists(), "it goes on from there, and asks nobody"
    (etcd / "tombstone").touch()
    machine.set_response("10.10.1.13/ping", "pong", after=5)
    machine.must("join", number=1)
    assert machine.joined == "10.10.1.13"
    assert not etcd.exists()


def test_an_agent_joins_through_a_live_manager_at_each_start(machine: Machine) -> None:
    machine.set_response("10.10.1.13/ping", "pong", after=2)
    machine.must("join", AGENT="true")
    # Only `server` is set, because `k3s agent` fails to start with server-only options.
    assert machine.drop_in("20-join.yaml") == "server: https://10.10.1.13:6443\n"
    machine.dies("10.10.1.13")
    machine.set_response("10.10.1.11/ping", "pong")
    machine.must("join")
    assert machine.joined == "10.10.1.11"
    # All original managers have been replaced. K3s tracks their replacements itself.
    machine.dies("10.10.1.11")
    machine.must("join")
    assert machine.joined == "10.10.1.11"
