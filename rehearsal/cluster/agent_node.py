"""Simulates a `k3s agent` (worker) node, which runs a kubelet but no control plane.

The agent waits for a manager (control plane node) to accept its join token, then obtains its
kubelet certificates.
"""

import ssl
from dataclasses import replace

import httpx

from rehearsal.cluster import boot
from rehearsal.cluster.boot import AgentConfig
from rehearsal.cluster.certificates import issue
from rehearsal.cluster.clients import Api, tls_context
from rehearsal.cluster.commands import API_PORT
from rehearsal.cluster.node import HOUSEKEEPING, K3sNode


class AgentNode(K3sNode):
    _manager: K3sNode | None = None
    """The control plane node whose API server this agent uses."""

    def api(self) -> Api | None:
        return self._manager.api() if self._manager else None

    def _start_k3s(self) -> None:
        self.config = boot.k3s_config(AgentConfig, self.disk, self.machine)
        manager = self._find_manager()
        while not self._is_known_to(manager):
            self.say(f"{manager.machine.name} does not accept this token yet")
            self._pause()
            manager = self._find_manager()
        self._manager = manager
        self._get_certificates(manager)
        self._retry(self._register)
        self._run_kubelet(manager.address)
        self.say(f"K3s's agent is up on {self.address}")
        while True:
            self._pause(HOUSEKEEPING)
            if not manager.is_responding():
                self._manager = manager = self._find_manager()
                assert self._kubelet
                self._kubelet.fail_over_to(replace(self._kubelet.api, host=manager.address))

    def _find_manager(self) -> K3sNode:
        """Wait for a control plane node whose API server is ready, and return that node.

        A new agent tries only the control plane nodes listed in its configuration. After it has
        joined the cluster, it can use any control plane node, as in K3s.
        """
        while True:
            for manager in self._managers():
                if not self.pair("client-kubelet").crt.exists() and manager not in self._peers():
                    continue
                if manager.is_responding():
                    return manager
            self.say("waiting for a control plane node to respond")
            self._pause()

    def _is_known_to(self, manager: K3sNode) -> bool:
        """Return whether the control plane node `manager` accepts this worker node's join token.

        As in K3s, the token is accepted if the API server recognizes it as a bootstrap token
        (k3s-io/k3s, pkg/server/handlers/router.go).
        """
        trust = ssl.create_default_context(cafile=str(self.disk.path(f"{boot.TLS}/server-ca.crt")))
        trust.verify_flags &= ~ssl.VERIFY_X509_STRICT  # as in `tls_context`
        url = f"https://{manager.address}:{API_PORT}/apis/authentication.k8s.io/v1"
        query = {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}
        credentials = {"Authorization": f"Bearer {self._k3s.password}"}
        with httpx.Client(verify=trust, trust_env=False, headers=credentials) as client:
            try:
                response = client.post(f"{url}/selfsubjectreviews", json=query)
            except httpx.TransportError:
                return False
        return response.is_success and "system:bootstrappers" in response.text

    def _get_certificates(self, manager: K3sNode) -> None:
        name, theirs = self._k3s.node_name, manager.pair
        self.disk.write(f"{boot.TLS}/client-ca.crt", theirs("client-ca").crt.read_bytes())
        serving, client = self.pair("serving-kubelet"), self.pair("client-kubelet")
        hosts = [name, self.address, self._k3s.node_ip]
        issue(theirs("server-ca"), serving, name=name, hosts=hosts, server=True)
        issue(theirs("client-ca"), client, name=f"system:node:{name}", groups=["system:nodes"])
        self._tls["kubelet"] = tls_context(self.pair("server-ca"), client)
