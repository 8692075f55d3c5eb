"""Connects to the old cluster, and runs commands in the pods of either cluster."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from subprocess import CompletedProcess

from honeydue.clients.kubernetes.client import Kubernetes
from honeydue.errors import OpsError
from honeydue.local.processes import run
from ops.cluster.kubectl import kubectl
from ops.moving.json_cluster import JsonCluster, JsonObject, dig, is_true, name_of


def old_cluster(kubeconfig: str) -> JsonCluster:
    file = f"--kubeconfig={Path(kubeconfig).expanduser()}"
    shown = run("kubectl", "config", "view", "--raw", "--minify", "--flatten", file)
    try:
        return JsonCluster(Kubernetes(shown.stdout))
    except (LookupError, TypeError, ValueError, OSError):
        what = f"{kubeconfig} is not a kubeconfig with a client certificate"
        fix = "copy /etc/rancher/k3s/k3s.yaml from a manager of the old cluster, and use that file"
        raise OpsError(what, fix) from None


def selects(selector: JsonObject, labels: Mapping[str, str]) -> bool:
    """Return whether a label selector matches. An empty selector matches everything."""
    for rule in selector.get("matchExpressions") or ():
        has = rule["key"] in labels
        if rule["operator"] in ("In", "NotIn"):
            has = labels.get(rule["key"]) in rule["values"]
        if has != (rule["operator"] in ("In", "Exists")):
            return False
    return bool((selector.get("matchLabels") or {}).items() <= labels.items())


def pods_of(cluster: JsonCluster, kind: str, namespace: str, name: str) -> list[JsonObject]:
    """Return the active pods of a Service or a Deployment, with the newest ready pod last."""
    selector = dig(cluster.find(kind, name, namespace), "spec", "selector")
    if not selector:
        raise OpsError(f"there is no {kind} {name} in {namespace}", f"kubectl get {kind} -A")
    if kind == "Service":
        selector = {"matchLabels": selector}
    pods = [
        pod
        for pod in cluster.all("Pod", namespace)
        if selects(selector, pod["metadata"].get("labels") or {})
        and pod["status"]["phase"] not in ("Succeeded", "Failed")
        and dig(pod, "metadata", "ownerReferences", 0, "kind") != "Job"
    ]
    return sorted(pods, key=healthiest_last)


def healthiest_last(pod: JsonObject) -> tuple[bool, str]:
    return is_true(pod, "Ready"), pod["metadata"]["creationTimestamp"]


@dataclass(frozen=True)
class RunningContainer:
    """A running container in which commands can be executed."""

    cluster: JsonCluster
    pod: JsonObject
    name: str

    def run(self, *command: str, stdin: bytes = b"") -> CompletedProcess[bytes]:
        where = (name_of(self.pod), "-n", self.pod["metadata"]["namespace"], "-c", self.name)
        return kubectl(self.cluster.client, "exec", "--stdin", *where, "--", *command, stdin=stdin)

    def variables(self, process: str = "self") -> dict[str, str]:
        """Return a process's environment variables, or an empty dict if the image has no `cat`.

        This reads /proc/<process>/environ in the container. "self" gives the variables that
        Kubernetes set. "1", the main process, also reflects a startup script's changes.
        """
        lines = self.run("cat", f"/proc/{process}/environ").stdout.decode(errors="replace")
        return dict(line.split("=", 1) for line in lines.split("\0") if "=" in line)
