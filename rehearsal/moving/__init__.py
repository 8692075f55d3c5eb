"""Simulates the "old" cluster: a manually installed production that Pulumi does not manage.

Operators use it to practise the move to a Pulumi-managed cluster (docs/moving-in.md).

It has one node with a real API server and a real Traefik that serves only HTTP. Once it exists, the
sample application runs as real processes in both clusters (processes.py).
"""

from __future__ import annotations

import hashlib
import json
import subprocess
import time
import uuid
from pathlib import Path
from typing import TYPE_CHECKING, Final

import httpx
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from rehearsal import images
from rehearsal.clouds.cloudflare.records import normalise
from rehearsal.clouds.machines import Machine
from rehearsal.cluster import commands
from rehearsal.cluster.boot import CONFIG, NODE_ENV, TLS
from rehearsal.cluster.certificates import self_signed
from rehearsal.home import Home, replace_file
from rehearsal.moving.processes import PORTS, WEB, Programs
from rehearsal.tools.binaries import KUBERNETES
from rehearsal.traffic.definitions import definitions

if TYPE_CHECKING:
    from rehearsal.clouds.http import Store
    from rehearsal.cluster.datacenter import LocalDatacenter
    from rehearsal.redis import RedisPods
    from rehearsal.serve import Place
    from rehearsal.traffic.routing import Routing

OBJECTS: Final = [Path(__file__).with_name(name) for name in ("system.yaml", "production.yaml")]
ZONE: Final = "honeydue.test"
OLD_DATABASE: Final = "honeydue_prod"  # as in production.yaml
NETWORK: Final = 2**31 - 1  # Also the server's ID. It is far above the fake Hetzner's IDs.
AUTHORITIES: Final = (
    "server-ca",
    "client-ca",
    "request-header-ca",
    "etcd/peer-ca",
    "etcd/server-ca",
)


class OldProduction:
    def __init__(
        self,
        home: Home,
        at: Place,
        zone: Store,
        cluster: LocalDatacenter,
        *,
        way: Routing,
        redis: RedisPods,
    ) -> None:
        self._home, self._zone, self._cluster, self._way = home, zone, cluster, way
        self._address, self._redis = f"127.{at.block}.254.1", redis
        self._database = at.database
        self._programs: Programs | None = None
        self.folder = home.root / "old"
        self.kubeconfig = self.folder / "kubeconfig"
        if self.folder.exists():
            self.run_the_application()
        if (self.folder / "user-data").exists() and not (self.folder / "off").exists():
            self.start()

    def run_the_application(self) -> None:
        """Make application pods that start from now on run the sample application's processes.

        This applies to both the old, manually installed cluster and the Pulumi-managed one.
        """
        self.folder.mkdir(parents=True, exist_ok=True)
        self._programs = self._programs or Programs(
            self.folder, self._cluster, self._redis, self._database
        )

    def start(self) -> None:
        first = not (self.folder / "user-data").exists()
        self.run_the_application()
        (self.folder / "off").unlink(missing_ok=True)
        self._cluster.start(self._machine())
        if first:
            self._point_the_zone_here()
            images.make_checkout(WEB, self.folder / "web")
            for service in PORTS:
                digest = f"sha256:{hashlib.sha256(service.encode()).hexdigest()}"
                for tag in ("latest", images.release(self._home)):
                    replace_file(
                        images.fake_registry(self._home) / f"honeydue-{service}" / tag, digest
                    )

    def switch_off(self) -> None:
        (self.folder / "off").touch()
        self._cluster.stop(NETWORK)

    def stop(self) -> None:
        if self._programs:
            self._programs.stop()

    def wait(self) -> None:
        """Deploy the old, manually installed cluster's workloads and wait until they respond.

        Also schedule a reminder in the sample application, due in 24 hours, so that there is
        pending work to move.
        """
        while not self._apply_manifests():
            time.sleep(1)
        for method, host, path in (("GET", "admin", "/"), ("POST", "app", "/api/reminders?in=24h")):
            while self._status(method, f"{host}.{ZONE}", path) not in (200, 401):
                time.sleep(1)
        self._kubectl("-n", "honeydue", "wait", "deployments", "--all", "--for=condition=Available")

    def _status(self, method: str, host: str, path: str) -> int:
        address, port = self._way.reach(self._address, 80)
        try:
            url = f"http://{address}:{port}{path}"
            return httpx.request(method, url, headers={"Host": host}, trust_env=False).status_code
        except httpx.HTTPError:
            return 0

    def _apply_manifests(self) -> bool:
        """Apply the old cluster's Kubernetes manifests, and return whether that succeeded.

        Return False if its node is still booting.
        """
        node = next((n for n in self._cluster.nodes() if n.machine.id == NETWORK), None)
        if not node or not node.runs() or not node.layout:
            return False
        replace_file(
            self.kubeconfig, commands.kubeconfig(node.layout, "client-admin").decode(), 0o600
        )
        crds = self.folder / "definitions.json"
        replace_file(
            crds, json.dumps({"apiVersion": "v1", "kind": "List", "items": list(definitions())})
        )
        return all(self._kubectl("apply", f"--filename={file}") for file in (crds, *OBJECTS))

    def _kubectl(self, *words: str) -> bool:
        command = [str(KUBERNETES.bin / "kubectl"), f"--kubeconfig={self.kubeconfig}", *words]
        done = subprocess.run(command, stdout=subprocess.DEVNULL, check=False)
        return done.returncode == 0

    def _point_the_zone_here(self) -> None:
        with self._zone.transaction() as state:
            zone = next(iter(state["zones"]))
            state["settings"][zone]["ssl"]["value"] = "flexible"
            hosts = (ZONE, f"admin.{ZONE}", f"app.{ZONE}", f"servers.{ZONE}")
            records = [(name, "A", self._address) for name in hosts]
            records += [(f"api.{ZONE}", "CNAME", f"servers.{ZONE}"), (f"www.{ZONE}", "CNAME", ZONE)]
            for name, type_, content in records:
                given = {"name": name, "type": type_, "content": content, "proxied": True}
                id_, created = uuid.uuid4().hex, "2026-04-01T00:00:00Z"
                about = {"id": id_, "created_on": created, "modified_on": created}
                state["records"][id_] = normalise(given, ZONE) | about

    def _machine(self) -> Machine:
        """Describe the only server of the simulated, manually installed cluster.

        Its cloud-init user_data holds the K3s configuration and CAs, which are generated once.
        """
        saved = self.folder / "user-data"
        address, private = self._address, "10.0.0.2"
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


def next_steps(kubeconfig: str) -> str:
    return f"""
The old production is running. Move it as described in docs/moving-in.md:

  eval "$(.venv/bin/python -m rehearsal env)"
  ops init --from {kubeconfig}
      When prompted for the checkout of web, enter: {Path(kubeconfig).with_name("web")}
      When prompted for a smoke test path, enter: /api/database
  pulumi up
  ops move
  python -m rehearsal lose old
"""
