"""Runs a real Redis process for each Redis pod, on its own loopback address.

Wrapper scripts point the pod's `redis-server`, `redis-cli` and `getent` at that address and at a
simulated cluster DNS, which caches responses as long as CoreDNS does.
"""

from __future__ import annotations

import contextlib
import random
import shlex
import socket
import threading
import time
from collections.abc import Callable
from functools import cache
from itertools import count
from pathlib import Path
from socketserver import BaseRequestHandler, ThreadingTCPServer
from typing import Final

from werkzeug.wrappers import Request, Response

from rehearsal.clouds.http import Listener
from rehearsal.cluster.clients import Api, Refused, Unreachable
from rehearsal.cluster.datacenter import LocalDatacenter
from rehearsal.home import replace_file
from rehearsal.kubelet.addresses import Container, Kubelets, Program
from rehearsal.kubelet.invocation import localize
from rehearsal.kubelet.network import splice
from rehearsal.tools.binaries import SERVERS, path

PORT: Final = 6379
DNS_SECONDS: Final = 5


class RedisPods:
    """Runs each Redis pod as a local process with its own loopback address.

    Addresses come from the upper part of 127.<block>.0.0/16, this rehearsal's loopback range,
    because simulated nodes use the lower part.
    """

    def __init__(self, folder: Path, block: int, datacenter: LocalDatacenter) -> None:
        self._folder, self._datacenter = folder, datacenter
        numbers = count()

        def new_address(_: Kubelets, _pod: str) -> str:
            high, low = divmod(next(numbers), 250)
            return f"127.{block}.{200 + high % 50}.{1 + low}"

        self._address: Callable[[Kubelets, str], str] = cache(new_address)
        self._dns: Callable[[Kubelets], str] = cache(self._new_dns)
        self.way: Callable[[Kubelets, str], str] = cache(self._new_way)
        """Returns a local `host:port` that forwards to a Redis Service (`<name>.<namespace>`)."""
        self._dns_cache: dict[tuple[Kubelets, str], tuple[float, list[str]]] = {}
        self._stops: list[Callable[[], None]] = []
        self._blackhole = f"127.{block}.199.1"
        """The address for pods on a lost node. Connections to it hang instead of being refused."""
        self._stops.append(socket.create_server((self._blackhole, PORT)).close)
        datacenter.programs["redis"] = self._start

    def stop(self) -> None:
        for stop in self._stops:
            stop()

    def _start(self, container: Container, kubelets: Kubelets) -> Program:
        address = self._address(kubelets, container.address)
        binding = f"--bind {address} --bind-source-addr {address}"
        is_scripted = container.command[-1:] in (["start"], ["standby"])
        # The `-` that makes Redis read configuration from stdin must remain the last argument.
        words = f'"$1" {binding} -' if is_scripted else f'"$@" {binding}'
        scripts = {
            "redis-server": f"{_real('redis-server')} {words}",
            "redis-cli": f'{_real("redis-cli")} -h {address} "$@"',
            "getent": f'curl --silent --fail --noproxy "*" {self._dns(kubelets)}/"$2"',
        }
        for name, line in scripts.items():
            replace_file(self._folder / address / name, f"#!/bin/sh\nexec {line}\n", 0o755)
        variables = {"PATH": f"{self._folder / address}:{path()}", "POD_IP": address}
        command = [*(container.command or ["redis-server"]), *container.arguments]
        if command[0] == "sh":
            command.insert(0, "busybox")  # as in the real image
        for file in (Path(word) for word in command if word.endswith(".conf")):
            file.write_text(localize(file.read_text(), container.paths))
        return Program(command, variables, {PORT: (address, PORT)})

    def _resolve(self, kubelets: Kubelets, host: str) -> list[str]:
        """Simulate cluster DNS: return the local addresses of a Service's ready pods, shuffled.

        Results are cached for DNS_SECONDS, or longer while the API server is down.
        """
        name, namespace, *_ = host.split(".")
        since, addresses = self._dns_cache.get((kubelets, f"{name}.{namespace}"), (0.0, []))
        if time.monotonic() - since > DNS_SECONDS:
            with contextlib.suppress(Unreachable, Refused):
                where = f"/api/v1/namespaces/{namespace}/endpoints/{name}"
                subsets = (api_of(self._datacenter, kubelets).get(where) or {}).get("subsets") or ()
                ready = [entry["ip"] for subset in subsets for entry in subset.get("addresses", ())]
                addresses = [
                    self._address(kubelets, ip) if ip in kubelets.pods else self._blackhole
                    for ip in ready
                ]
                self._dns_cache[kubelets, f"{name}.{namespace}"] = time.monotonic(), addresses
        return random.sample(addresses, len(addresses))

    def _new_dns(self, kubelets: Kubelets) -> str:
        @Request.application
        def respond(request: Request) -> Response:
            host = request.path[1:]
            addresses = (
                ["10.43.0.1"] if host.startswith("kubernetes.") else self._resolve(kubelets, host)
            )
            return Response(
                "".join(f"{a} STREAM {host}\n" for a in addresses), 200 if addresses else 404
            )

        listener = Listener(respond).start()
        self._stops.append(listener.stop)
        return listener.url

    def _new_way(self, kubelets: Kubelets, host: str) -> str:

        def resolve() -> list[str]:
            return [pod for pod in self._resolve(kubelets, host) if pod != self._blackhole]

        class Connection(BaseRequestHandler):
            def handle(self) -> None:
                for address in resolve():  # Try each address in turn, as Go does.
                    with (
                        contextlib.suppress(OSError),
                        socket.create_connection((address, PORT)) as pod,
                    ):
                        splice(self.request, pod)
                        return

        server = ThreadingTCPServer(("127.0.0.1", 0), Connection)
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self._stops += [server.shutdown, server.server_close]
        return f"127.0.0.1:{server.server_address[1]}"


def api_of(datacenter: LocalDatacenter, kubelets: Kubelets) -> Api:
    """Return a client for a ready API server in the cluster.

    Raises Unreachable if there is none.
    """
    for node in datacenter.nodes():
        if (
            node.layout
            and datacenter.kubelets(node) is kubelets
            and node.is_responding()
            and (api := node.api())
        ):
            return api
    raise Unreachable("no API server is running")


def _real(program: str) -> str:
    return shlex.quote(str(SERVERS.bin / program))
