"""A production that was set up by hand, to be moved as docs/moving-in.md says.

Its K3s is one server with a real API server. Three addresses answer users, by http only. From now
on Redis and the sample application really run, in both clusters. Each worker's log goes to `sent`.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
import time
import uuid
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import httpx
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from werkzeug.wrappers import Request, Response

from rehearsal import images
from rehearsal.clouds.cloudflare.records import normalise
from rehearsal.clouds.http import Listener
from rehearsal.clouds.machines import Machine
from rehearsal.cluster import commands
from rehearsal.cluster.boot import CONFIG, NODE_ENV, TLS
from rehearsal.cluster.certificates import self_signed
from rehearsal.home import EXAMPLE, Home, replace_file
from rehearsal.kubelet.addresses import Container, Kubelets, Program
from rehearsal.tools.go import GoProgram

if TYPE_CHECKING:
    from collections.abc import Iterable

    from _typeshed.wsgi import StartResponse, WSGIEnvironment

    from rehearsal.clouds.http import Store
    from rehearsal.cluster.datacenter import LocalDatacenter
    from rehearsal.traffic.way import Way

OBJECTS: Final = Path(__file__).with_name("production.yaml")
ZONE: Final = "honeydue.test"
HOSTS: Final = {f"api.{ZONE}": 8000, ZONE: 8000, f"admin.{ZONE}": 3000}  # → the port of its pods
NETWORK: Final = 2**31 - 1  # and number of its server: Hetzner's stand-in counts from 1
AUTHORITIES: Final = (
    *("server-ca", "client-ca", "request-header-ca", "etcd/peer-ca", "etcd/server-ca"),
)
PROGRAMS: Final = {
    name: GoProgram(name, EXAMPLE, f"./{name}", ldflags=f"-X main.api=https://api.{ZONE}")
    for name in ("api", "worker", "admin")
}


class OldProduction:
    def __init__(
        self, home: Home, block: int, zone: Store, cluster: LocalDatacenter, way: Way
    ) -> None:
        self._home, self._zone, self._cluster, self._way = home, zone, cluster, way
        self._addresses = [f"127.{block}.254.{number}" for number in (1, 2, 3)]
        self._listeners: list[Listener] = []
        self._ports: dict[int, int] = {}  # of its pods → where one of them listens
        self._client = httpx.Client(trust_env=False, timeout=60)
        self.folder = home.root / "old"
        self.kubeconfig = self.folder / "kubeconfig"
        if self.folder.exists():
            self.start()

    def start(self) -> None:
        if self._listeners:
            return
        first = not self.folder.exists()
        self.folder.mkdir(parents=True, exist_ok=True)
        self._cluster.programs["redis"] = self._redis
        for name in PROGRAMS:
            self._cluster.programs[f"honeydue-{name}"] = partial(self._service, name)
        self._cluster.start(self._machine())
        for address in self._addresses:
            self._listeners.append(Listener(self._serve, address).start())
            self._way.elsewhere[address, 80] = (address, self._listeners[-1].port)
        if first:
            self._point_the_zone_here()
            for service in ("api", "worker", "admin"):
                digest = f"sha256:{hashlib.sha256(service.encode()).hexdigest()}"
                for tag in ("latest", images.release(self._home)):
                    replace_file(images.made_up(self._home) / f"honeydue-{service}" / tag, digest)

    def stop(self) -> None:
        for listener in self._listeners:
            listener.stop()

    def ready(self) -> bool:
        """Whether its cluster has all objects. Makes them, once its API server answers."""
        node = next((n for n in self._cluster.nodes() if n.machine.id == NETWORK), None)
        if not node or not node.runs() or not node.layout:
            return False
        replace_file(
            self.kubeconfig, commands.kubeconfig(node.layout, "client-admin").decode(), 0o600
        )
        apply = ["kubectl", f"--kubeconfig={self.kubeconfig}", "apply", f"--filename={OBJECTS}"]
        path = os.pathsep.join([os.environ["PATH"], str(Path(sys.executable).parent)])
        done = subprocess.run(
            apply, env=os.environ | {"PATH": path}, capture_output=True, text=True, check=False
        )
        return done.returncode == 0

    def _point_the_zone_here(self) -> None:
        with self._zone.transaction() as state:
            zone = next(iter(state["zones"]))
            state["settings"][zone]["ssl"]["value"] = "flexible"
            hosts = (ZONE, f"admin.{ZONE}", f"www.{ZONE}", f"servers.{ZONE}")
            records = [(name, "A", address) for name in hosts for address in self._addresses]
            for name, type_, content in [*records, (f"api.{ZONE}", "CNAME", f"servers.{ZONE}")]:
                given = {"name": name, "type": type_, "content": content, "proxied": True}
                id_, made = uuid.uuid4().hex, "2026-04-01T00:00:00Z"
                about = {"id": id_, "created_on": made, "modified_on": made}
                state["records"][id_] = normalise(given, ZONE) | about

    def _machine(self) -> Machine:
        """With user_data that is K3s's own files, as somebody would write them there by hand."""
        saved = self.folder / "user-data"
        address, private = self._addresses[0], "10.0.0.2"
        if not saved.exists():
            key = rsa.generate_private_key(65537, 2048)
            pem = key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
            files = {f"{TLS}/service.key": pem.decode()}
            for name in AUTHORITIES:
                pair = self_signed(name, ca=True)
                for kind, text in zip(("crt", "key"), pair, strict=True):
                    files[f"{TLS}/{name}.{kind}"] = text.decode()
            digest = hashlib.sha256(files[f"{TLS}/server-ca.crt"].encode()).hexdigest()
            config = {
                "node-name": "old-1", "token": f"K10{digest}::server:by-hand",
                "node-ip": private, "node-external-ip": address, "advertise-address": private,
                "tls-san": [private, address], "cluster-init": True,
                "cluster-cidr": "10.42.0.0/16", "service-cidr": "10.43.0.0/16",
            }  # fmt: skip
            files |= {CONFIG: json.dumps(config), NODE_ENV: "K3S_VERSION=v1.34.6+k3s1\n"}
            written = [{"path": path, "content": text} for path, text in files.items()]
            replace_file(saved, f"#cloud-config\n{json.dumps({'write_files': written})}", 0o600)
        return Machine(
            id=NETWORK, name="old-1", user_data=saved.read_text(), public_ipv4=address,
            private_ipv4=private, network_id=NETWORK, cores=8, memory_gb=16, disk_gb=80,
        )  # fmt: skip

    # What runs there

    def _serve(self, environ: WSGIEnvironment, start: StartResponse) -> Iterable[bytes]:
        request = Request(environ)
        host = request.host.partition(":")[0]
        answer = Response("404 page not found\n", 404)  # Traefik's words
        if host == f"www.{ZONE}":
            answer = Response("the blog\n")
        elif host in HOSTS:
            said = self.ask(request.method, host, request.full_path)
            answer = Response(said.content, said.status_code, {"X-Cluster": "old"})
        return answer(environ, start)

    def ask(self, method: str, host: str, path: str) -> httpx.Response:
        return self._client.request(method, f"http://127.0.0.1:{self._ports[HOSTS[host]]}{path}")

    def _redis(self, container: Container, kubelets: Kubelets) -> Program:
        port = _port(kubelets, container.namespace)
        folder = self.folder / f"redis-{port}"
        folder.mkdir(exist_ok=True)
        real = shlex.quote(shutil.which("redis-cli") or "/usr/bin/redis-cli")
        replace_file(folder / "redis-cli", f'#!/bin/sh\nexec {real} -p {port} "$@"\n', 0o755)
        command = list(container.command)
        if command[1].endswith(".conf"):  # its paths are the container's
            volumes = Path(command[1]).parent.parent
            text = Path(command[1]).read_text().replace("/etc/redis/secret", f"{volumes}/secret")
            command[1] = str(folder / "redis.conf")
            replace_file(Path(command[1]), text.replace("/data", f"{volumes}/data"), 0o600)
        command += ["--port", str(port), "--bind", "127.0.0.1"]
        path = f"{folder}:{os.environ['PATH']}"
        return Program(command, {"PATH": path}, {6379: ("127.0.0.1", port)})

    def _service(self, name: str, container: Container, kubelets: Kubelets) -> Program:
        binary, port = str(PROGRAMS[name].path), _port(kubelets, container.address)
        redis = f"127.0.0.1:{_port(kubelets, container.namespace)}"
        url = re.sub(r"[\w.-]+:6379", redis, container.environment.get("REDIS_URL", ""))
        variables = {"REDIS_URL": url, "HOST": "127.0.0.1", "PORT": str(port)}
        if name == "worker":
            sent = str(self.folder / "sent")
            return Program(["sh", "-c", 'exec "$0" >> "$1"', binary, sent], variables)
        inside = HOSTS[f"{name}.{ZONE}"]
        if self._network_of(kubelets) == NETWORK and container.namespace == "honeydue":
            self._ports[inside] = port
        return Program([binary], variables, {inside: ("127.0.0.1", port)})

    def _network_of(self, kubelets: Kubelets) -> int:
        return next(
            node.machine.network_id or 0
            for node in self._cluster.nodes()
            if self._cluster.kubelets(node) is kubelets
        )


@cache
def _port(_cluster: Kubelets, _name: str) -> int:
    """A free port, and the same one for the same arguments."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        return int(free.getsockname()[1])


def wait(old: OldProduction) -> None:
    """Until it answers users, and has a reminder for tomorrow."""
    while not old.ready():
        time.sleep(1)
    while True:
        try:
            old.ask("GET", f"admin.{ZONE}", "/").raise_for_status()
            old.ask("POST", f"api.{ZONE}", "/api/reminders?in=24h").raise_for_status()
            return
        except (KeyError, httpx.HTTPError):  # its pods start
            time.sleep(1)


def next_steps(kubeconfig: Any) -> str:
    return f"""
The old production runs. Now move it, as docs/moving-in.md says:

  eval "$(.venv/bin/python -m rehearsal env)"
  ops init --from {kubeconfig}
  pulumi up
  ops move
"""
