"""A simulated kubelet, which watches its node's pods and runs each in a thread.

It authenticates as system:node:<name>, so the Node authorizer and NodeRestriction apply. With
IMAGES=1, a real kubelet on the same node runs the application's pods.
"""

import contextlib
import ipaddress
import shutil
import ssl
import threading
import urllib.parse
from collections.abc import Callable, Iterator
from itertools import cycle
from pathlib import Path
from typing import Any, Final, Self

import httpx

from rehearsal.clouds.http import Listener
from rehearsal.cluster.certificates import Pair
from rehearsal.cluster.clients import Api, Refused, Unreachable, Watch, now
from rehearsal.kubelet import logs
from rehearsal.kubelet.pod import NodeFacts, Pod, path_of
from rehearsal.kubelet.real import REAL, RealKubelet

Json = dict[str, Any]

RETRY_SECONDS: Final = 0.5  # seconds before retrying a failed API request
BEAT_SECONDS: Final = 10.0  # lease renewal interval; the node is NotReady after 40 s


class Kubelet:
    """A simulated kubelet that runs the pods of one node.

    If real containers are enabled, the node also runs a real kubelet. The simulated kubelet assigns
    a pod to the real one by labelling the pod, using the Kubernetes client that `admin` returns.

    `registry` returns the image registry's address, or "" if real containers are disabled.
    """

    def __init__(
        self, node: NodeFacts, registry: Callable[[], str], admin: Callable[[], Api | None]
    ) -> None:
        self._admin = admin
        self._node = node
        self._registry = registry
        self._pods: dict[str, Pod] = {}  # by uid; the watching thread alone changes it
        self._addresses: Iterator[str] = iter(())
        self._off = threading.Event()
        self._watching: Watch | None = None
        self._logs: Listener | None = None
        self._containers: RealKubelet | None = None
        self._threads = [
            threading.Thread(target=work, name=f"kubelet {node.name}", daemon=True)
            for work in (self._main_loop, self._beat)
        ]

    def start(self, serving: Pair, client_ca: Path) -> Self:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(serving.crt, serving.key)
        tls.load_verify_locations(client_ca)
        tls.verify_mode = ssl.CERT_REQUIRED
        app = logs.serving(self._find)
        if server := self._registry():
            self._logs = listener = Listener(app).start()

            def simulated(namespace: str, name: str) -> int:
                return listener.port if self._find(namespace, name) else 0

            self._containers = RealKubelet(self._node, server, tls, simulated, self._admin)
        else:
            self._logs = Listener(app, self._node.address, tls=tls).start()
        for thread in self._threads:
            thread.start()
        return self

    @property
    def api(self) -> Api:
        return self._node.api

    def fail_over_to(self, api: Api) -> None:
        """Fail over to another API server."""
        self._node.api = api
        if self._watching:
            self._watching.stop()

    def silence(self, *, is_silent: bool) -> None:
        """Drop the packets of the node's real containers and freeze its other pods, or undo it."""
        self._node.kubelets.router.silence(self._node.host_ip, is_silent=is_silent)
        for pod in list(self._pods.values()):
            pod.freeze(is_frozen=is_silent)

    def stop(self) -> None:
        """Stop the kubelet and all its pods immediately, as in a power loss."""
        self._off.set()
        if self._watching:
            self._watching.stop()
        for thread in self._threads:
            thread.join()
        pods = list(self._pods.values())
        for pod in pods:
            self._node.kubelets.pods.pop(pod.address, None)
            pod.vanish()
        for pod in pods:
            pod.join()
        if self._containers:
            self._containers.stop()
        if self._logs:
            self._logs.stop()

    # --- the Node's conditions and lease ---

    def _beat(self) -> None:
        name, since = self._node.name, now()
        leases = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
        while not self._off.is_set():
            at = {"lastHeartbeatTime": now(), "lastTransitionTime": since}
            conditions = [{"type": "Ready", "status": "True", "reason": "KubeletReady", **at}]
            for kind in ("MemoryPressure", "DiskPressure", "PIDPressure"):
                why = f"KubeletHasNo{kind}"
                conditions.append({"type": kind, "status": "False", "reason": why, **at})
            spec = {"holderIdentity": name, "leaseDurationSeconds": 40}
            spec["renewTime"] = now("%Y-%m-%dT%H:%M:%S.%fZ")
            with contextlib.suppress(Unreachable, Refused):  # The next iteration retries.
                if not self.api.create(leases, {"metadata": {"name": name}, "spec": spec}):
                    self.api.patch(f"{leases}/{name}", {"spec": spec})
                self._patch_status({"conditions": conditions})
            self._off.wait(BEAT_SECONDS)

    def _patch_status(self, status: Json) -> None:
        self.api.patch(f"/api/v1/nodes/{self._node.name}/status", {"status": status})

    # --- watching ---

    def _main_loop(self) -> None:
        has_started = False
        while not self._off.is_set():
            # Powering off the node closes the connection during a read.
            with contextlib.suppress(
                Unreachable, Refused, OSError, httpx.HTTPError, ValueError, AttributeError
            ):
                if not has_started:
                    self._begin()
                    has_started = True
                # A new list corrects whatever the last watch has missed.
                self._watch(self._list())
            self._off.wait(RETRY_SECONDS)

    def _begin(self) -> None:
        """Write the kubelet's port to the Node status, and set up pod IP allocation.

        Raises Unreachable, so that the caller retries, if the Node has no podCIDR yet.
        """
        assert self._logs
        port = self._containers.port if self._containers else self._logs.port
        self._patch_status({"daemonEndpoints": {"kubeletEndpoint": {"Port": port}}})
        node = self.api.get(f"/api/v1/nodes/{self._node.name}") or {}
        if not (cidr := node.get("spec", {}).get("podCIDR")):
            raise Unreachable("the node has no podCIDR yet")
        hosts = [str(host) for host in ipaddress.IPv4Network(cidr).hosts()]
        # Allocate round-robin, like CNI's host-local, to delay reuse. Real containers use the first
        # half of the range.
        self._addresses = cycle(hosts[len(hosts) // 2 :])
        if self._containers:
            self._containers.start(cidr, hosts[len(hosts) // 2 - 1])

    @property
    def _path(self) -> str:
        labels = urllib.parse.quote(f"!{REAL}", "")
        others = f"&labelSelector={labels}" if self._containers else ""
        return f"/api/v1/pods?fieldSelector=spec.nodeName%3D{self._node.name}{others}"

    def _list(self) -> str:
        node = self.api.get(self._path) or {}
        pods = {pod["metadata"]["uid"]: pod for pod in node["items"]}
        for uid in self._pods.keys() - pods.keys():
            self._forget(uid)
        for folder in (self._node.folder / "pods").glob("*"):
            if folder.name not in pods:  # it was deleted while the node was off
                shutil.rmtree(folder, ignore_errors=True)
        # Handle pods that already have an IP first, so that no new pod takes it.
        for pod in sorted(pods.values(), key=lambda pod: "podIP" not in pod.get("status", {})):
            self._see(pod)
        return str(node["metadata"]["resourceVersion"])

    def _watch(self, version: str) -> None:
        self._watching = Watch(self.api, self._path, version)
        if self._off.is_set():  # powered off while connecting
            self._watching.stop()
        for event in self._watching:
            if self._off.is_set():
                return
            if event["type"] == "DELETED":
                self._forget(event["object"]["metadata"]["uid"])
            else:
                self._see(event["object"])

    def _see(self, pod: Json) -> None:
        uid, status = pod["metadata"]["uid"], pod.get("status") or {}
        if known := self._pods.get(uid):
            known.see(pod)
        elif self._can_run(pod):
            self._hand_over(pod)
        elif status.get("phase") not in ("Succeeded", "Failed") or (
            "deletionTimestamp" in pod["metadata"]
        ):
            address = status.get("podIP") or self._address_of(pod)
            self._pods[uid] = Pod(pod, address, self._node).start()

    def _can_run(self, pod: Json) -> bool:
        """Return whether the pod can run in real containers, pulling its images if necessary."""
        containers = (*pod["spec"]["containers"], *pod["spec"].get("initContainers", ()))
        real, namespace = self._containers, pod["metadata"]["namespace"]
        return real is not None and all(
            real.provide(container["image"], namespace) for container in containers
        )

    def _hand_over(self, pod: Json) -> None:
        """Label the pod so that the node's real kubelet runs it instead of this simulated one.

        If the request fails, the main loop lists the pods again and retries.
        """
        admin, about = self._admin(), pod["metadata"]
        assert admin
        labels = {"metadata": {"labels": {REAL: "true"}}}
        admin.patch(path_of(about["namespace"], about["name"]), labels)

    def _forget(self, uid: str) -> None:
        if pod := self._pods.pop(uid, None):
            pod.vanish()
            pod.join()
            shutil.rmtree(pod.folder, ignore_errors=True)

    def _address_of(self, pod: Json) -> str:
        if pod["spec"].get("hostNetwork"):
            return self._node.host_ip
        in_use = {other.address for other in self._pods.values()}
        return next(address for address in self._addresses if address not in in_use)

    def _find(self, namespace: str, name: str) -> Pod | None:
        """Return the simulated pod with this name, if any."""
        path = path_of(namespace, name)
        return next((pod for pod in list(self._pods.values()) if pod.path == path), None)
