"""node.sh with the real systemd-networkd, and an interface that is attached after it has started.

Not covered: Hetzner's image and DHCP server, udev, and `networkctl reload`, which needs D-Bus and
is replaced here by starting networkd.
"""

import os
import subprocess
from pathlib import Path

import pytest

from honeydue.production.k3s import cloud_init
from tests.support.boots import boot
from tests.support.node_script import Machine

pytestmark = [pytest.mark.gate, pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]

DHCP = """
interface gateway
start 10.10.1.12
end 10.10.1.12
lease_file /run/leases
option subnet 255.255.255.255
option mtu 1450
option staticroutes 10.10.0.1/32 0.0.0.0, 10.10.0.0/16 10.10.0.1
"""
SERVER = """
mount -t tmpfs none /run
mount -t sysfs -o ro none /sys
mkdir -p etc/systemd/network /run/systemd/netif
chown systemd-network /run/systemd/netif
mount --bind etc/systemd/network /etc/systemd/network
ln -s /sys sys
bash node.sh network & node=$!
until grep -qs networkctl calls; do kill -0 $node; sleep 0.1; done
ip netns add hetzner
ip link add enp7s0 type veth peer name gateway netns hetzner
ip -n hetzner address add 10.10.0.1/16 dev gateway
ip -n hetzner link set gateway up
ip netns exec hetzner busybox udhcpd -f dhcp.conf &
wait $node
for _ in $(seq 100); do ip route get 10.10.1.11 && break; sleep 0.1; done
ip link show enp7s0
ip route
"""


def test_a_node_configures_an_interface_that_cloud_init_has_missed(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    for real in ("ip", "sleep"):
        (tmp_path / "bin" / real).unlink()
    machine.stub("networkctl", "/lib/systemd/systemd-networkd &")
    (tmp_path / "dhcp.conf").write_text(DHCP)
    (tmp_path / "etc/honeydue/node.env").write_text(cloud_init.render_node_env(boot(2)))
    path = f"{tmp_path}/bin:{os.environ['PATH']}:/usr/sbin"
    namespaces = ("unshare", "--net", "--uts", "--pid", "--mount-proc", "--kill-child")
    output = subprocess.check_output(
        [*namespaces, "sh", "-ec", SERVER],
        env={"PATH": path, "HONEYDUE_ROOT": str(tmp_path), "HONEYDUE_PAUSE": "0.2"},
        cwd=tmp_path,
        text=True,
        timeout=300,
    )
    assert machine.drop_in("10-network.yaml") == "flannel-iface: enp7s0\n"
    assert "10.10.1.11 via 10.10.0.1 dev enp7s0" in output
    assert "mtu 1450" in output
    assert "default via" not in output
