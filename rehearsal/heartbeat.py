"""Runs the heartbeat, the pod that reports cluster health to Healthchecks, as a local process.

The process gets the pod's mounted files and service account. It uses this machine's Python without
third-party packages, because the official Python image has none.
"""

import json
import socket
import sys
from contextlib import ExitStack
from functools import cache
from pathlib import Path
from typing import Final

from rehearsal.cluster.datacenter import LocalDatacenter
from rehearsal.home import Home
from rehearsal.kubelet.addresses import Container, Kubelets, Program
from rehearsal.kubelet.network import forwarding
from rehearsal.redis import PORT, RedisPods, api_of

NAME: Final = "honeydue-heartbeat"
"""The name of the heartbeat's container, service account and namespace."""
_ACCOUNT: Final = "/var/run/secrets/kubernetes.io/serviceaccount"
# Replaces DNS, so that no connection leaves this machine. Then acts as `python -m`.
_LAUNCHER: Final = """
import json, os, runpy, socket, sys
ports, resolve = json.loads(os.environ["PORTS"]), socket.getaddrinfo
socket.getaddrinfo = lambda _, port, *rest: resolve("127.0.0.1", ports.get(str(port), port), *rest)
del sys.argv[:2]
runpy.run_module(sys.argv[0], run_name="__main__")
"""


def install(
    home: Home, edge: int, datacenter: LocalDatacenter, redis: RedisPods, running: ExitStack
) -> None:
    """Make simulated nodes run the heartbeat (health monitoring) container as a local process.

    `edge` is the port of the fake Cloudflare proxy, which also serves a fake of the
    Healthchecks.io monitoring service.
    """

    @cache
    def api_port(kubelets: Kubelets) -> int:
        def connect() -> socket.socket:
            api = api_of(datacenter, kubelets)
            return socket.create_connection((api.host, api.port))

        return running.enter_context(forwarding(("127.0.0.1", 0), connect))

    def start(container: Container, kubelets: Kubelets) -> Program:
        path = f"/api/v1/namespaces/{NAME}/serviceaccounts/{NAME}/token"
        api = api_of(datacenter, kubelets)
        token = api.call("POST", path, {"spec": {"expirationSeconds": 30 * 24 * 3600}})
        ca_certificate = api.call("GET", "/api/v1/namespaces/default/configmaps/kube-root-ca.crt")
        account = Path(container.paths[_ACCOUNT])
        (account / "token").write_text(token["status"]["token"])
        (account / "ca.crt").write_text(ca_certificate["data"]["ca.crt"])
        ports = {443: edge, PORT: int(redis.way(kubelets, "redis.honeydue").rpartition(":")[2])}
        environment = {
            "KUBERNETES_SERVICE_HOST": "10.43.0.1",
            "KUBERNETES_SERVICE_PORT": str(api_port(kubelets)),
            "SSL_CERT_FILE": str(home.edge_ca),
            "PORTS": json.dumps(ports),
        }
        return Program([sys.executable, "-S", "-c", _LAUNCHER, *container.command[1:]], environment)

    datacenter.programs[f"{NAME}/{NAME}"] = start
