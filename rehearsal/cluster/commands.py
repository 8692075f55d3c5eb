"""Builds the command lines of etcd and the Kubernetes control plane from a node's K3s config.

K3s runs these components in one process. The flags match K3s's (pkg/daemons/control/server.go,
pkg/etcd/etcd.go), except for the commented changes that a node on loopback needs.
"""

import base64
import hashlib
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from rehearsal.cluster.boot import TLS, Disk, ServerConfig
from rehearsal.tools.binaries import KUBERNETES

API_PORT: Final = 6443
ETCD_PORT: Final = 2379
ETCD_PEER_PORT: Final = 2380
CRED: Final = "/var/lib/rancher/k3s/server/cred"
ENCRYPTION: Final = f"{CRED}/encryption-config.json"
ETCD_DATA: Final = "/var/lib/rancher/k3s/server/db/etcd"


@dataclass(frozen=True)
class Layout:
    """The loopback address, disk and K3s configuration of a simulated control plane node."""

    address: str
    disk: Disk
    config: ServerConfig

    def tls(self, name: str) -> str:
        return str(self.disk.path(f"{TLS}/{name}"))

    def peer_url(self) -> str:
        return f"https://{self.address}:{ETCD_PEER_PORT}"


def etcd(at: Layout, member: str, initial_cluster: Mapping[str, str], joining: bool) -> list[str]:
    """Return the etcd command line.

    `initial_cluster` maps all member names to peer URLs. etcd ignores it once it has data.
    """
    client, peer = f"https://{at.address}:{ETCD_PORT}", at.peer_url()
    flags = {
        "name": member,
        "data-dir": str(at.disk.path(ETCD_DATA)),
        "listen-client-urls": client,
        "advertise-client-urls": client,
        "listen-peer-urls": peer,
        "initial-advertise-peer-urls": peer,
        "initial-cluster": ",".join(f"{name}={url}" for name, url in initial_cluster.items()),
        "initial-cluster-state": "existing" if joining else "new",
        "cert-file": at.tls("etcd/server-client.crt"),
        "key-file": at.tls("etcd/server-client.key"),
        "trusted-ca-file": at.tls("etcd/server-ca.crt"),
        "client-cert-auth": "true",
        "peer-cert-file": at.tls("etcd/peer-server-client.crt"),
        "peer-key-file": at.tls("etcd/peer-server-client.key"),
        "peer-trusted-ca-file": at.tls("etcd/peer-ca.crt"),
        "peer-client-cert-auth": "true",
        # K3s uses 500 and 5000 ms, which would make failover slow in tests.
        "heartbeat-interval": "200",
        "election-timeout": "2000",
        "log-level": "warn",
        # A simulated power loss keeps the page cache, and three members syncing to one disk make
        # etcd slow on a laptop.
        "unsafe-no-fsync": "true",
    }
    return _command("etcd", flags)


def api_server(at: Layout) -> list[str]:
    config = at.config
    issuer = "https://kubernetes.default.svc.cluster.local"
    flags = {
        "secure-port": str(API_PORT),
        "advertise-address": config.advertise_address,
        # The `kubernetes` Service would otherwise get a loopback endpoint, which is refused.
        "endpoint-reconciler-type": "none",
        "allow-privileged": "true",
        "anonymous-auth": "false",
        "enable-bootstrap-token-auth": "true",
        "authorization-mode": "Node,RBAC",
        "enable-admission-plugins": "NodeRestriction",
        "profiling": "false",
        "service-cluster-ip-range": config.service_cidr,
        "service-account-issuer": issuer,
        "api-audiences": f"{issuer},k3s",
        "service-account-key-file": at.tls("service.key"),
        "service-account-signing-key-file": at.tls("service.key"),
        "client-ca-file": at.tls("client-ca.crt"),
        "tls-cert-file": at.tls("serving-kube-apiserver.crt"),
        "tls-private-key-file": at.tls("serving-kube-apiserver.key"),
        "requestheader-client-ca-file": at.tls("request-header-ca.crt"),
        "requestheader-allowed-names": "system:auth-proxy",
        "requestheader-extra-headers-prefix": "X-Remote-Extra-",
        "requestheader-group-headers": "X-Remote-Group",
        "requestheader-username-headers": "X-Remote-User",
        "proxy-client-cert-file": at.tls("client-auth-proxy.crt"),
        "proxy-client-key-file": at.tls("client-auth-proxy.key"),
        "etcd-servers": f"https://{at.address}:{ETCD_PORT}",
        "etcd-cafile": at.tls("etcd/server-ca.crt"),
        "etcd-certfile": at.tls("etcd/client.crt"),
        "etcd-keyfile": at.tls("etcd/client.key"),
        # Private node addresses are not on any local interface, so `kubectl logs` would connect
        # outside this machine. External addresses are on loopback.
        "kubelet-preferred-address-types": "ExternalIP",
        "kubelet-certificate-authority": at.tls("server-ca.crt"),
        "kubelet-client-certificate": at.tls("client-kube-apiserver.crt"),
        "kubelet-client-key": at.tls("client-kube-apiserver.key"),
    }
    if config.secrets_encryption:
        flags["encryption-provider-config"] = str(at.disk.path(ENCRYPTION))
    extra = []
    for argument in config.kube_apiserver_arg:
        name, _, value = argument.partition("=")
        # Resolve absolute paths against the node's disk.
        extra.append(f"{name}={at.disk.path(value)}" if value.startswith("/") else argument)
    return _command("kube-apiserver", flags, extra, at.address)


def controller_manager(at: Layout) -> list[str]:
    config = at.config
    flags = {
        **_kubeconfigs(at, "controller"),
        "allocate-node-cidrs": "true",
        "cluster-cidr": config.cluster_cidr,
        "service-cluster-ip-range": config.service_cidr,
        "service-account-private-key-file": at.tls("service.key"),
        "root-ca-file": at.tls("server-ca.crt"),
        "cluster-signing-cert-file": at.tls("client-ca.crt"),
        "cluster-signing-key-file": at.tls("client-ca.key"),
        "use-service-account-credentials": "true",
        "profiling": "false",
        # As in K3s, the cloud controller handles routes and service load balancers.
        "controllers": "*,tokencleaner,-service,-route,-cloud-node-lifecycle",
    }
    extra = config.kube_controller_manager_arg
    return _command("kube-controller-manager", flags, extra, at.address)


def scheduler(at: Layout) -> list[str]:
    flags = {**_kubeconfigs(at, "scheduler"), "profiling": "false"}
    return _command("kube-scheduler", flags, (), at.address)


def _kubeconfigs(at: Layout, client: str) -> dict[str, str]:
    file = str(at.disk.path(f"{CRED}/{client}.kubeconfig"))
    return dict.fromkeys(
        ("kubeconfig", "authentication-kubeconfig", "authorization-kubeconfig"), file
    )


def _command(
    program: str, flags: Mapping[str, str], extra: Sequence[str] = (), address: str = ""
) -> list[str]:
    """Build the command line of a control plane component.

    As in K3s, the `extra` arguments from the node's config.yaml override the default `flags`.

    `--bind-address` comes last and therefore overrides both. This makes the component listen only
    on the node's loopback `address`.
    """
    arguments = [*(f"{flag}={value}" for flag, value in flags.items()), *extra]
    if address:
        arguments.append(f"bind-address={address}")
    return [str(KUBERNETES.bin / program), *(f"--{argument}" for argument in arguments)]


# --- files that K3s composes -----------------------------------------------------------------


def encryption_config(config: ServerConfig) -> bytes:
    """Return the EncryptionConfiguration with which the API server encrypts Secrets in etcd.

    All control plane nodes need the same key. Real K3s generates a random key and distributes it.
    This simulation instead derives the key from the join token, which every control plane node has.
    """
    key = hashlib.sha256(b"secrets-encryption:" + config.password.encode()).digest()
    keys = [{"name": "aescbckey", "secret": base64.b64encode(key).decode()}]
    providers = [{"aescbc": {"keys": keys}}, {"identity": {}}]
    return json.dumps(
        {
            "kind": "EncryptionConfiguration",
            "apiVersion": "apiserver.config.k8s.io/v1",
            "resources": [{"resources": ["secrets"], "providers": providers}],
        }
    ).encode()


def kubeconfig(at: Layout, client: str) -> bytes:
    """Return a kubeconfig for this node's API server with the client certificate `client`."""

    def data(name: str) -> str:
        return base64.b64encode(at.disk.path(f"{TLS}/{name}").read_bytes()).decode()

    name = "honeydue-rehearsal"  # Suggested `kubectl` commands select this user.
    user = {
        "client-certificate-data": data(f"{client}.crt"),
        "client-key-data": data(f"{client}.key"),
    }
    cluster = {
        "server": f"https://{at.address}:{API_PORT}",
        "certificate-authority-data": data("server-ca.crt"),
    }
    return json.dumps(
        {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "local", "cluster": cluster}],
            "users": [{"name": name, "user": user}],
            "contexts": [{"name": "local", "context": {"cluster": "local", "user": name}}],
            "current-context": "local",
        }
    ).encode()
