"""Runs the sample application's containers as local processes, to rehearse the move.

Both the old, manually installed cluster and the new, Pulumi-managed cluster use these processes.
"""

from __future__ import annotations

import re
import socket
import sys
from collections.abc import Callable
from functools import cache, partial
from pathlib import Path
from typing import Any, Final

import httpx
from werkzeug.wrappers import Request, Response

from rehearsal.clouds.http import Listener
from rehearsal.cluster.datacenter import LocalDatacenter
from rehearsal.home import EXAMPLE
from rehearsal.kubelet.addresses import Container, Kubelets, Program
from rehearsal.redis import RedisPods, api_of
from rehearsal.serve import DATABASE_PORT
from rehearsal.tools.go import GoProgram

WEB: Final = Path(__file__).with_name("web")
PORTS: Final = {"api": 8000, "admin": 3000, "web": 3000, "worker": 6060}
BINARIES: Final = {
    name: GoProgram(name, EXAMPLE, f"./{name}", ldflags="-X main.api=https://api.honeydue.test")
    for name in ("api", "worker", "admin")
}


class Programs:
    """Makes simulated nodes run the sample application's containers as local processes.

    The worker and Jobs append their output to the file `<folder>/sent`.
    """

    def __init__(
        self, folder: Path, datacenter: LocalDatacenter, redis: RedisPods, database: str
    ) -> None:
        self._database = database
        self._folder, self._datacenter, self._redis = folder, datacenter, redis
        self._listeners: list[Listener] = []
        self._proxy: Callable[[Kubelets, str], str] = cache(self._new_proxy)
        for name in PORTS:
            datacenter.programs[f"honeydue-{name}"] = partial(self._service, name)

    def stop(self) -> None:
        for listener in self._listeners:
            listener.stop()

    def _service(self, name: str, container: Container, kubelets: Kubelets) -> Program:
        """Return the local process to run in place of a container of the service `name`.

        Each file in the container's SECRETS_DIR becomes an environment variable, as in the real
        honeyDue application.
        """
        port, sent = _free_port(), str(self._folder / "sent")
        folder = container.environment.get("SECRETS_DIR")
        files = {file.name: file.read_text() for file in Path(folder).glob("*")} if folder else {}
        redis = partial(self._redis_here, kubelets, container.namespace)
        given = files | container.environment
        variables = {name: re.sub(r"([\w.-]+):6379", redis, given[name]) for name in given}
        variables |= {"HOST": "127.0.0.1", "PORT": str(port)}
        if variables.get("DB_HOST", "").endswith(".honeydue.test"):
            variables["DB_HOST"] = self._database
        if variables.get("DB_PORT") == "5432":
            variables["DB_PORT"] = str(DATABASE_PORT)
        logged = ["sh", "-c", 'exec "$@" >> "$0"', sent]
        if container.arguments:  # a migration, or a scheduled job
            return Program([*logged, "echo", "ran", *container.arguments], variables)
        if name == "worker":
            variables["HEALTH_ADDRESS"] = f"127.0.0.1:{port}"
            health = {PORTS[name]: ("127.0.0.1", port)}
            return Program([*logged, str(BINARIES[name].path)], variables, health)
        command = (
            [str(BINARIES[name].path)]
            if name in BINARIES
            else [sys.executable, str(WEB / "server.py")]
        )
        variables["http_proxy"] = self._proxy(kubelets, container.namespace)
        return Program(command, variables, {PORTS[name]: ("127.0.0.1", port)})

    # In place of the cluster's DNS and of kube-proxy

    def _redis_here(self, kubelets: Kubelets, own: str, address: re.Match[str]) -> str:
        return self._redis.way(kubelets, f"{address[1]}.{own}")

    def _new_proxy(self, kubelets: Kubelets, own: str) -> str:
        """Start an HTTP proxy that routes Kubernetes Service names to pods, and return its URL.

        `own` is the namespace to assume for a host name that does not include one.
        """

        @Request.application
        def forward(request: Request) -> Response:
            url, api = httpx.URL(request.url), api_of(self._datacenter, kubelets)
            name, namespace, *_ = f"{url.host}.{own}".split(".")
            service: Any = api.get(f"/api/v1/namespaces/{namespace}/services/{name}")
            ports = {port["port"]: port.get("name") for port in service["spec"]["ports"]}
            endpoints: Any = api.get(f"/api/v1/namespaces/{namespace}/endpoints/{name}")
            subset = next(subset for subset in endpoints["subsets"] if "addresses" in subset)
            targets = {port.get("name"): port["port"] for port in subset["ports"]}
            host, port = kubelets.pods[subset["addresses"][0]["ip"]].ports[
                targets[ports[url.port or 80]]
            ]
            response = httpx.request(
                request.method, url.copy_with(host=host, port=port), verify=False, trust_env=False
            )
            return Response(response.content, response.status_code)

        self._listeners.append(listener := Listener(forward).start())
        return listener.url


def _free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return int(free.getsockname()[1])
