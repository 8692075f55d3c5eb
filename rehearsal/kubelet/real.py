"""Runs real containers on a node with kubelet, containerd and runc (IMAGES=1).

They run in separate Linux namespaces, so the kernel removes containers, mounts and interfaces when
the first process exits. Relays connect out to the API server and the registry, and in for `kubectl
logs` and `exec`.

The real kubelet has the pods whose image is in the rehearsal's registry, has a local substitute
(registry/base.py), or can be pulled without credentials. The simulated kubelet has the rest.
"""

import contextlib
import hashlib
import json
import os
import re
import shlex
import socket
import ssl
import subprocess
import time
import urllib.parse
from collections.abc import Callable
from pathlib import Path
from typing import Final

from rehearsal.cluster.boot import KERNEL_DEFAULTS
from rehearsal.cluster.clients import Api, Unreachable
from rehearsal.cluster.processes import Supervised
from rehearsal.kubelet import router
from rehearsal.kubelet.addresses import image_name
from rehearsal.kubelet.network import NetworkNamespace
from rehearsal.kubelet.pod import NodeFacts
from rehearsal.kubelet.relay import Relay
from rehearsal.registry import base
from rehearsal.registry.buildkit import APART, path
from rehearsal.tools import binaries

REAL: Final = "honeydue.test/real"
"""The label of the pods that the real kubelet runs."""
Admin = Callable[[], Api | None]
Others = Callable[[str, str], int]
"""A function that maps a pod's namespace and name to the simulated kubelet's port.

It returns 0 if the pod is not simulated.
"""
API_PORT: Final = 6443
KUBELET_PORT: Final = 10250
_APPLICATION: Final = "honeydue"  # the application's Kubernetes namespace
_HERE: Final = "127.0.0.1"

# Bind-mount the expected sysctl values, so that the kubelet need not change them on the host.
START: Final = """\
mount -t tmpfs none /run && mount -t tmpfs none /var/log && mkdir /run/kernel || exit
# The path of a socket is limited to 107 bytes, and the home's may be long.
mkdir -p kubelet /run/kubelet && mount --bind kubelet /run/kubelet || exit
{kernel}
containerd --config containerd.toml &
for image in {images}/*.tar; do
  until ctr --namespace k8s.io images import "$image"; do sleep 0.2; done
done
keep() {{ while sleep 1; do "$@"; done; }}
keep {programs}/kube-proxy --master={api} --hostname-override={name} --cluster-cidr={pods} \
  --oom-score-adj=0 --conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 \
  --conntrack-tcp-timeout-close-wait=0 > kube-proxy.log 2>&1 &
[ -z {policies} ] || keep {policies} {api} {name} {services} > policies.log 2>&1 &
{programs}/kubelet --config=kubelet.json --kubeconfig=kubeconfig --root-dir=/run/kubelet \
  --hostname-override={name} --cloud-provider=external
exit # not by `exec`: the first process of its namespace has to clear away ended ones
"""
CONTAINERD: Final = """\
version = 2
root = {root}
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "{pause}"
  stream_server_address = "127.0.0.1"
  restrict_oom_score_adj = true # not every root may lower it
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/usr/lib/cni"
    conf_dir = {root}
"""
KUBELET: Final = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    # Only our relay can reach the kubelet, and the relay verifies client certificates.
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "registerNode": False,
    "enforceNodeAllocatable": [],
    "protectKernelDefaults": True,
    "failSwapOn": False,
    "failCgroupV1": False,
    "evictionHard": {},  # Never evict pods because the host's disk is full.
    "clusterDNS": [router.DNS],
    "clusterDomain": "cluster.local",
    "imageGCHighThresholdPercent": 100,  # An imported image cannot be pulled again.
    "resolvConf": "",
}
_API_ENDPOINT: Final = {
    "metadata": {"name": "router", "labels": {"kubernetes.io/service-name": "kubernetes"}},
    "addressType": "IPv4",
    "endpoints": [{"addresses": [router.API_SERVER]}],
    "ports": [{"name": "https", "port": API_PORT}],
}
KUBECONFIG: Final = {
    "clusters": [{"name": "api", "cluster": {"server": f"http://{_HERE}:{API_PORT}"}}],
    "contexts": [{"name": "api", "context": {"cluster": "api"}}],
    "current-context": "api",
}


def _full_name(image: str) -> str:
    """Return the fully qualified image name that containerd uses.

    `redis:8@sha256:…` → `docker.io/library/redis@sha256:…`
    """
    name = re.sub(r":[^:/]+@", "@", image)
    if not re.match(r"[^/]+[.:][^/]+/", name):
        name = f"docker.io/{name}"
    return re.sub(r"^docker\.io/(?=[^/]+$)", "docker.io/library/", name)


class RealKubelet:
    """Runs a real kubelet and containerd for one node. `registry` is the image registry's address.

    `tls` is the server-side TLS context for requests from the API server, such as for pod logs.

    kube-proxy, CoreDNS and the NetworkPolicy controller (kube-router) authenticate with the
    credentials of the Kubernetes client that `admin` returns.
    """

    def __init__(
        self, node: NodeFacts, registry: str, tls: ssl.SSLContext, others: Others, admin: Admin
    ) -> None:
        self._admin = admin
        self._registry = registry
        self._provided: set[str] = set()
        self._unavailable: set[str] = set()
        self._node = node
        self._folder = node.folder / "containers"
        self._others = others
        self._network = NetworkNamespace()
        self._process: Supervised | None = None
        port = int(registry.rpartition(":")[2])
        self._network.run(f"ip address add {router.NODE_LOCAL} dev lo")
        entrance = socket.create_server((node.address, 0))
        self.port: int = entrance.getsockname()[1]

        def inside(port: int, address: str = _HERE) -> socket.socket:
            return self._network.inside(lambda: socket.create_server((address, port)))

        def to_registry(line: str) -> tuple[str, socket.socket, None]:
            return line, socket.create_connection((_HERE, port)), None

        self._relay = Relay(
            [
                (inside(API_PORT), self._to_api, None),
                (inside(API_PORT, router.NODE_LOCAL), self._to_api_as_admin, None),
                (inside(port), to_registry, None),
                (entrance, self._to_kubelet, tls),
            ]
        )

    def start(self, cidr: str, last: str) -> None:
        """Start the kubelet, assigning pod IPs from `cidr` up to the address `last`."""
        self._clear()  # Remove cgroups left by a lost node.
        for group in self._groups():
            group.mkdir(exist_ok=True)
        root, name = self._folder / "containerd", self._node.name
        root.mkdir(parents=True, exist_ok=True)
        addresses = [[{"subnet": cidr, "rangeEnd": last}]]
        bridge = {
            "type": "bridge", "isDefaultGateway": True, "hairpinMode": True,
            "ipam": {"type": "host-local", "ranges": addresses, "dataDir": "/run/cni"},
        }  # fmt: skip
        network = {"cniVersion": "0.4.0", "name": "pods", "plugins": [bridge]}
        kernel = [
            f"echo {value} > /run/kernel/{key} &&"
            f" mount --bind /run/kernel/{key} /proc/sys/{key.replace('.', '/')} || exit"
            for key, value in KERNEL_DEFAULTS.items()
        ]
        kubelets = self._node.kubelets
        kubelets.router.attach(kubelets.home, self._network, self._node.host_ip, cidr)
        admin = self._admin()
        assert admin  # The node is up.
        kubelets.router.apis[self._node.host_ip] = admin
        admin.create("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", _API_ENDPOINT)
        policies = "" if router.missing_for_policies() else str(binaries.POLICIES.path)
        for file, text in {
            "containerd/pods.conflist": json.dumps(network),
            "containerd.toml": CONTAINERD.format(root=json.dumps(str(root)), pause=base.PAUSE),
            "kubelet.json": json.dumps({**KUBELET, "cgroupRoot": f"/{self._group}"}),
            "kubeconfig": json.dumps(KUBECONFIG),
            "start.sh": START.format(
                kernel="\n".join(kernel), name=name,
                images=shlex.quote(str(base.node_images(kubelets.home))),
                programs=shlex.quote(str(binaries.KUBERNETES.bin)), policies=shlex.quote(policies),
                api=base.API, pods=router.PODS, services=router.SERVICES,
            ),
        }.items():  # fmt: skip
            (self._folder / file).write_text(text)
        self._process = Supervised(
            f"{name} containers",
            ["nsenter", f"--net={self._network.path}", *APART, "sh", "start.sh"],
            log=self._folder / "log",  # it runs in the log's folder
            environment={"PATH": path()},
        ).start()

    def provide(self, image: str, namespace: str) -> bool:
        """Try to make the image available to this node's containerd, and return whether it is.

        Raises Unreachable if containerd is still starting.
        """
        name = image_name(image)
        if image.startswith(self._registry) or image in self._provided:
            return True
        if not self._ctr("version"):
            raise Unreachable("containerd has not started yet")
        if name in base.LOCAL and (name, namespace) != ("python", _APPLICATION):
            if not self._ctr("images", "tag", "--force", base.LOCAL[name], _full_name(image)):
                raise Unreachable("containerd has not imported its images yet")
        elif namespace != _APPLICATION or not self._pull(image):
            return False
        self._provided.add(image)
        return True

    def _pull(self, image: str) -> bool:
        """Try to pull the image. `ctr` uses the host network, as nodes have no internet access."""
        if image in self._unavailable or image_name(image) in self._node.kubelets.programs:
            return False
        if not self._ctr("images", "pull", _full_name(image)):
            self._unavailable.add(image)
        return image not in self._unavailable

    def _ctr(self, *words: str) -> bool:
        assert self._process
        address = f"--address=/proc/{self._process.pid}/root/run/containerd/containerd.sock"
        command = ["ctr", address, "--namespace=k8s.io", "--timeout=10m", *words]
        return not subprocess.run(command, capture_output=True, check=False).returncode

    def stop(self) -> None:
        self._node.kubelets.router.detach(self._node.host_ip)
        if self._process:
            self._process.stop()
        self._clear()
        self._relay.stop()
        self._network.close()

    @property
    def _group(self) -> str:
        """The control group of the node's containers."""
        return f"honeydue-{hashlib.sha256(str(self._folder).encode()).hexdigest()[:12]}"

    def _groups(self) -> list[Path]:
        """Return the node's cgroup path in each hierarchy (several with cgroup v1)."""
        top = Path("/sys/fs/cgroup")
        tops = [top] if (top / "cgroup.procs").exists() else list(top.iterdir())
        return [top / self._group for top in tops if not top.is_symlink()]

    def _clear(self) -> None:
        for group in self._groups():
            for folder, _, _ in os.walk(group, topdown=False):
                with contextlib.suppress(OSError):
                    os.rmdir(folder)

    # --- relay routes ---

    def _to_api(self, line: str) -> tuple[str, socket.socket, ssl.SSLContext]:
        """Rewrite the real kubelet's HTTP request line, and connect to the API server.

        Pod lists get a label selector that hides simulated pods from this kubelet. Node status
        updates become dry runs, so that the Node describes the simulated Hetzner server instead of
        this machine.
        """
        status = f" /api/v1/nodes/{self._node.name}/status"
        if line.startswith("PATCH"):
            line = re.sub(rf"{status}\??", f"{status}?dryRun=All&", line)
        elif line.startswith("GET /api/v1/pods?"):
            line = line.replace("?", f"?labelSelector={urllib.parse.quote(REAL, '')}&", 1)
        api = self._node.api
        return line, socket.create_connection((api.host, api.port)), api.context

    def _to_api_as_admin(self, line: str) -> tuple[str, socket.socket, ssl.SSLContext]:
        api = self._admin()
        assert api  # The node is up.
        return line, socket.create_connection((api.host, api.port)), api.context

    def _to_kubelet(self, line: str) -> tuple[str, socket.socket, ssl.SSLContext | None]:
        if self._node.host_ip in self._node.kubelets.router.silent:
            time.sleep(10)
            raise TimeoutError
        pod_path = re.match(r"\w+ /\w+/([^/]+)/([^/]+)/", line)
        if pod_path and (port := self._others(pod_path[1], pod_path[2])):
            return line, socket.create_connection((_HERE, port)), None
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # The kubelet's certificate is self-signed.
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        return line, self._network.connect(_HERE, KUBELET_PORT), tls
