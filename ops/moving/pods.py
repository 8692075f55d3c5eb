"""Finds a cluster's processes as a request does: host → Ingress → Service → pod → process."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from subprocess import CompletedProcess

from honeydue.errors import OpsError
from honeydue.k3s.cluster import Cluster
from honeydue.kubernetes.client import Object, dig, is_true, name_of
from ops.processes import kubectl, run


def old_cluster(kubeconfig: str) -> Cluster:
    file = f"--kubeconfig={Path(kubeconfig).expanduser()}"
    shown = run("kubectl", "config", "view", "--raw", "--minify", "--flatten", file)
    try:
        return Cluster(shown.stdout)
    except (LookupError, TypeError, ValueError, OSError):
        what = f"{kubeconfig} is no kubeconfig with a certificate"
        raise OpsError(what, "name a copy of /etc/rancher/k3s/k3s.yaml") from None


def routes(cluster: Cluster) -> dict[str, tuple[str, str]]:
    """Host → namespace and name of the Service behind its shortest path."""
    paths = [
        (path.get("path", "/"), rule["host"], ingress["metadata"]["namespace"], service)
        for ingress in cluster.all("Ingress", namespace="")
        for rule in ingress["spec"].get("rules") or ()
        for path in dig(rule, "http", "paths") or ()
        if "host" in rule and (service := dig(path, "backend", "service", "name"))
    ]
    paths.sort(key=lambda each: -len(each[0]))
    return {host: (namespace, service) for _, host, namespace, service in paths}


def pods_of(cluster: Cluster, kind: str, namespace: str, name: str) -> list[Object]:
    """The pods of a "Service" or "Deployment" that have not ended."""
    selector = dig(cluster.find(kind, name, namespace), "spec", "selector")
    if not selector:
        raise OpsError(f"there is no {kind} {name} in {namespace}", f"kubectl get {kind} -A")
    labels = ",".join(map("=".join, selector.get("matchLabels", selector).items()))
    pods = cluster.all("Pod", namespace, labelSelector=labels)
    return [pod for pod in pods if pod["status"]["phase"] not in ("Succeeded", "Failed")]


class Process:
    """The main container in the healthiest and newest pod of a "Service" or "Deployment"."""

    def __init__(self, cluster: Cluster, kind: str, namespace: str, name: str) -> None:
        self.cluster, self.namespace = cluster, namespace
        pods = pods_of(cluster, kind, namespace, name)
        if not pods:
            raise OpsError(f"the {kind} {name} has no pod", f"kubectl -n {namespace} get pods")
        pods.sort(key=lambda pod: (is_true(pod, "Ready"), pod["metadata"]["creationTimestamp"]))
        self.pod = pods[-1]
        # A sidecar may come first, but it does not have the port that the Service leads to.
        port = dig(cluster.find(kind, name, namespace), "spec", "ports", 0, "targetPort")
        self.container = max(
            self.pod["spec"]["containers"],
            key=lambda each: any(port in its.values() for its in each.get("ports") or ()),
        )

    def run(self, *command: str, typed: bytes = b"") -> CompletedProcess[bytes]:
        where = (name_of(self.pod), "-n", self.namespace, "-c", self.container["name"])
        return kubectl(self.cluster, "exec", "--stdin", *where, "--", *command, typed=typed)

    def variables(self) -> dict[str, str]:
        """The variables that the pod declares, with the values that its process has."""
        # The first file has what Kubernetes gave it, the second what a start script made of that.
        done = self.run("cat", "/proc/self/environ", "/proc/1/environ")
        if not done.stdout:
            what = f"{name_of(self.pod)} does not show its variables: {done.stderr.decode()}"
            raise OpsError(what.strip(), "the pod must run, and its image needs the program cat")
        lines = done.stdout.decode(errors="replace").split("\0")
        values = dict(line.split("=", 1) for line in lines if "=" in line)
        return {name: values[name] for name in self._declared() if values.get(name)}

    def _declared(self) -> Iterator[str]:
        for source in self.container.get("envFrom") or ():
            kind = "Secret" if "secretRef" in source else "ConfigMap"
            named = source.get("secretRef") or source["configMapRef"]
            found = self.cluster.find(kind, named["name"], self.namespace)
            yield from (source.get("prefix", "") + name for name in dig(found, "data") or ())
        for variable in self.container.get("env") or ():
            if not {"fieldRef", "resourceFieldRef"} & set(variable.get("valueFrom") or ()):
                yield variable["name"]

    def digest(self) -> str:
        statuses = {each["name"]: each for each in self.pod["status"]["containerStatuses"]}
        return str(statuses[self.container["name"]]["imageID"].rpartition("@")[2])
