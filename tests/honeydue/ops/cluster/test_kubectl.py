from __future__ import annotations

from honeydue.ops.cluster.kubectl import kubectl
from tests.support.fake_production import FakeProduction


def test_the_admin_key_is_neither_in_a_file_nor_in_the_process_list(prod: FakeProduction) -> None:
    prod.install_tool("kubectl", 'echo "$@"; cat "${1#--kubeconfig=}"')
    cluster = prod.stack.connect()

    shown = kubectl(cluster, "version", stdin=b"").stdout.decode()

    assert cluster.servers["honeydue-1"] in shown
    assert cluster.config["users"][0]["user"]["client-key-data"] not in shown
    assert "PRIVATE KEY" not in shown
