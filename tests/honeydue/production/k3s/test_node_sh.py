"""Test node.sh under bash, with stub commands and a prefix for its paths."""

from __future__ import annotations

import hashlib
import shutil
import subprocess
from pathlib import Path

import pytest

from honeydue.production.k3s import cloud_init
from tests.support.node_script import Machine

SCRIPT = Path(cloud_init.__file__).with_name("node.sh")
NIC = "3: enp7s0    inet 10.10.1.12/32 brd 10.10.1.12 scope global dynamic enp7s0\n"
DOWNLOAD = "github.com/k3s-io/k3s/releases/download/v1.2.3%2Bk3s1/k3s"
BINARY = b"#!/bin/sh\n"
SHA256 = hashlib.sha256(BINARY).hexdigest()


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path / "root")


@pytest.mark.gate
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
    machine.set_response(DOWNLOAD, b"evil")
    result = machine.run("install", K3S_SHA256=SHA256)
    assert result.returncode == 1
    assert f"the K3s binary does not match sha256 {SHA256}: not installed" in result.stderr
    installed = machine.root / "usr/local/bin/k3s"
    assert not installed.exists()
    machine.set_response(DOWNLOAD, BINARY)
    machine.must("install")
    assert installed.read_bytes() == BINARY
    before = machine.calls("curl")
    machine.must("install")
    assert machine.calls("curl") == before


def test_the_download_has_a_stall_limit(machine: Machine) -> None:
    machine.set_response(DOWNLOAD, BINARY)
    machine.must("install", K3S_SHA256=SHA256)
    (call,) = machine.calls("curl")
    assert {"--connect-timeout", "--speed-limit", "--speed-time", "--output"} <= set(call.split())


@pytest.mark.parametrize("command", ["chmod", "ln", "mv"])
def test_an_interrupted_installation_of_k3s_is_repeated(machine: Machine, command: str) -> None:
    machine.set_response(DOWNLOAD, BINARY)
    machine.stub(command, 'rm "$0"; exit 1')
    assert machine.run("install", K3S_SHA256=SHA256).returncode == 1
    machine.must("install")
    assert (machine.root / "usr/local/bin/kubectl").read_bytes() == BINARY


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


# --- packages ---


def test_a_node_that_has_its_packages_needs_no_mirror(machine: Machine) -> None:
    machine.must("packages")
    assert machine.calls("apt-get") == []
    assert machine.calls("dpkg"), "a reboot may have interrupted the last package's triggers"


@pytest.mark.parametrize(
    "query", ["exit 1", "echo install ok unpacked", "echo install reinstreq half-installed"]
)
def test_a_missing_or_partly_installed_package_is_installed(machine: Machine, query: str) -> None:
    machine.stub(
        "dpkg-query", f'case "$*" in *upgrades) {query};; *) echo hold ok installed;; esac'
    )
    machine.stub("dpkg", "exit 1")
    machine.must("packages")
    update, install = machine.calls("apt-get")
    assert update.endswith("Timeout=30 update")
    assert install.endswith("Timeout=30 install --yes --fix-broken unattended-upgrades")
    assert machine.calls("sync")


def test_a_failure_of_apt_is_reported_so_that_systemd_retries(machine: Machine) -> None:
    machine.stub("dpkg-query", "exit 1")
    machine.stub("apt-get", "exit 100")
    assert machine.run("packages").returncode == 100
