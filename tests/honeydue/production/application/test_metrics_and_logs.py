"""Test the two services of examples/metrics.yaml and logs.yaml on a real API server."""

from __future__ import annotations

import base64
import itertools
import json
import os
import re
import shutil
import ssl
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Final

import pytest
import yaml

from honeydue.clients.kubernetes.client import NAMESPACE
from rehearsal.cluster.certificates import Pair, issue, self_signed
from rehearsal.cluster.clients import APPLY, Api, Refused
from rehearsal.home import REPOSITORY
from rehearsal.plugins.kubernetes import id_of, path_of
from rehearsal.tools.system import dying_with_parent
from tests.support import sample
from tests.support.cluster_objects import Object, create, until
from tests.support.declared import declared, pod, workloads
from tests.support.network_policies import APPLE, NODE, reaches

pytestmark = pytest.mark.gate

FILES: Final = (REPOSITORY / "examples/metrics.yaml", REPOSITORY / "examples/logs.yaml")
COLLECTORS: Final = sample.both(
    *(
        sample.with_service(name, **fields)
        for file in FILES
        for services in yaml.safe_load(file.read_text().replace("sha256:…", sample.DIGEST)).values()
        for name, fields in services.items()
    ),
    sample.config("secrets.METRICS_TOKEN", "canary-metrics"),
    sample.config("secrets.LOGS_TOKEN", "canary-logs"),
)
CORE: Final = f"/api/v1/namespaces/{NAMESPACE}"
VENDOR: Final = "metrics.vendor.net"


@pytest.fixture(scope="module")
def api(kubeconfig: str) -> Iterator[Api]:
    """Apply the program's namespace, config, RBAC and admission policy, but no workloads."""
    api = Api.of(kubeconfig)
    kinds = ["Namespace", "PriorityClass", "ConfigMap", "Secret", "ServiceAccount", "Role"]
    kinds += ["RoleBinding", "ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"]
    for kind, resource in itertools.product(kinds, declared(COLLECTORS)):
        if resource.inputs.get("kind") != kind or "kube-system" in id_of(resource.inputs):
            continue
        path = path_of(resource.type, id_of(resource.inputs))
        api.call("PATCH", f"{path}?fieldManager=test&force=true", resource.inputs, APPLY)
    until(lambda: api.get(f"{CORE}/serviceaccounts/default"))
    yield api
    # Other tests share this cluster, and the admission policy would reject their images.
    api.delete("/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings")
    api.delete(f"{CORE}/pods?gracePeriodSeconds=0")


def pod_of(service: str, name: str) -> Object:
    """Build a pod that is never scheduled, so that the test controls its status."""
    template = workloads(COLLECTORS)[service].inputs["spec"]["template"]
    metadata = template["metadata"] | {"name": name, "namespace": NAMESPACE}
    spec = json.loads(json.dumps(template["spec"])) | {"schedulerName": "nobody"}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


@pytest.mark.parametrize("service", ["metrics", "logs"])
def test_the_service_can_reach_the_api_server_and_its_vendor(service: str) -> None:
    assert reaches(service, NODE, 6443, COLLECTORS)
    assert reaches(service, "kube-dns", 53, COLLECTORS)
    assert reaches(service, APPLE, 443, COLLECTORS)
    assert reaches(service, "api", 8000, COLLECTORS) == (service == "metrics")


@pytest.mark.parametrize("service", ["metrics", "logs"])
def test_the_services_pod_is_admitted(api: Api, service: str) -> None:
    def refusal(**change: Any) -> str:
        manifest = pod_of(service, service)
        manifest["spec"]["containers"][0] |= change
        try:
            api.delete(create(api, manifest))
        except Refused as error:
            return str(error)
        return ""

    until(lambda: "image evil:1 is refused" in refusal(image="evil:1"), 60)
    assert "violates PodSecurity" in refusal(securityContext={"runAsUser": 0})
    assert refusal() == ""


def test_the_shipper_reads_this_namespaces_pods_and_logs_and_nothing_else(api: Api) -> None:
    account = pod(workloads(COLLECTORS)["logs"])["serviceAccountName"]

    def may(verb: str, what: str, namespace: str) -> bool:
        resource, _, subresource = what.partition("/")
        attributes = {"verb": verb, "resource": resource, "subresource": subresource}
        spec = {
            "user": f"system:serviceaccount:{NAMESPACE}:{account}",
            "groups": ["system:authenticated", "system:serviceaccounts"],
            "resourceAttributes": attributes | {"namespace": namespace},
        }
        reviews = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
        return bool(api.call("POST", reviews, {"spec": spec})["status"]["allowed"])

    def rights(namespace: str) -> set[str]:
        return {
            f"{verb} {what}"
            for verb in ("get", "list", "watch", "create", "patch", "delete")
            for what in ("pods", "pods/log", "pods/exec", "secrets", "configmaps", "nodes/proxy")
            if may(verb, what, namespace)
        }

    until(lambda: may("list", "pods", NAMESPACE), 60)
    # Alloy's discovery lists and watches. Its tailer gets the log, and the pod when the log ends.
    assert rights(NAMESPACE) == {"list pods", "watch pods", "get pods", "get pods/log"}
    assert rights("kube-system") == set()
    assert rights("") == set(), "of all namespaces"


@contextmanager
def serving(address: str, port: int, tls: Pair | None = None) -> Iterator[list[tuple[str, ...]]]:
    """Serve one metric and accept any write. Yield requests as (path, credentials, body)."""
    requests: list[tuple[str, ...]] = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode("latin-1")
            path = self.path.partition("?")[0]
            requests.append((path, self.headers.get("Authorization", ""), body))
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b"CANARY 1\n")

        def do_POST(self) -> None:
            self.do_GET()

    with ThreadingHTTPServer((address, port), Handler) as server:
        if tls:
            context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
            context.load_cert_chain(tls.crt, tls.key)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield requests
        finally:
            server.shutdown()


def mounted_files(api: Api, kubeconfig: str, spec: Object) -> dict[str, bytes]:
    """Return the files that a kubelet would mount in this pod, as path → content."""
    token = api.call("POST", f"{CORE}/serviceaccounts/{spec['serviceAccountName']}/token", {})
    ca_data = yaml.safe_load(kubeconfig)["clusters"][0]["cluster"]["certificate-authority-data"]
    account = "/var/run/secrets/kubernetes.io/serviceaccount"
    assert spec["automountServiceAccountToken"]
    files = {
        f"{account}/token": token["status"]["token"].encode(),
        f"{account}/ca.crt": base64.b64decode(ca_data),
        f"{account}/namespace": NAMESPACE.encode(),
    }
    volumes = {volume["name"]: volume for volume in spec["volumes"]}
    for mount in spec["containers"][0]["volumeMounts"]:
        volume, path = volumes[mount["name"]], mount["mountPath"]
        if "configMap" in volume:
            data = api.call("GET", f"{CORE}/configmaps/{volume['configMap']['name']}")["data"]
            files[path] = data[mount["subPath"]].encode()
        elif "secret" in volume:
            data = api.call("GET", f"{CORE}/secrets/{volume['secret']['secretName']}")["data"]
            files[path] = base64.b64decode(data[mount["subPath"]])
    return files


@contextmanager
def running_vmagent(api: Api, root: Path, spec: Object, files: dict[str, bytes]) -> Iterator[Any]:
    """Run vmagent in its own root as the pod's user, with only emptyDir volumes writable."""
    program, (container,) = str(shutil.which("vmagent")), spec["containers"]
    linked = subprocess.run(["ldd", program], capture_output=True, text=True, check=False).stdout
    binaries = {path: Path(path).read_bytes() for path in (program, *re.findall(r"/\S+", linked))}
    for path, content in (files | binaries).items():
        file = root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
        file.chmod(0o555)
    user = spec["securityContext"]["runAsUser"]
    for mount in container["volumeMounts"]:
        if not mount.get("readOnly"):
            (folder := root / mount["mountPath"].lstrip("/")).mkdir(parents=True)
            os.chown(folder, user, user)
    variables = {"KUBERNETES_SERVICE_HOST": api.host, "KUBERNETES_SERVICE_PORT": str(api.port)}
    # Changing user clears the parent-death signal, so a parent process forwards it.
    command = dying_with_parent(["timeout", "600"], "TERM")
    command += ["chroot", f"--userspec={user}:{user}", str(root), program, *container["args"]]
    with subprocess.Popen(
        [*command, "-httpListenAddr=127.0.0.1:0"], env={"PATH": os.environ["PATH"], **variables}
    ) as process:
        try:
            yield process
        finally:
            process.terminate()


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.skipif(not shutil.which("vmagent"), reason="victoria-metrics is not installed")
def test_vmagent_sends_the_metrics_of_apis_pods_to_the_vendor(
    api: Api, kubeconfig: str, tmp_path: Path
) -> None:
    # Addresses unique to this process, like its API server's.
    first, second, admin, vendor = (api.host.replace("127.34.", f"127.{n}.") for n in range(30, 34))
    for name, address in (("api-1", first), ("api-2", second), ("admin-1", admin)):
        manifest = pod_of(name.partition("-")[0], name)
        status = {"phase": "Running", "podIP": address, "podIPs": [{"ip": address}]}
        api.patch(f"{create(api, manifest)}/status", {"status": status})

    ca_pair = Pair(tmp_path / "ca.crt", tmp_path / "ca.key")
    certificate, key = self_signed("vendor", ca=True)
    ca_pair.crt.write_bytes(certificate)
    ca_pair.key.write_bytes(key)
    tls = Pair(tmp_path / "tls.crt", tmp_path / "tls.key")
    issue(ca_pair, tls, name=VENDOR, hosts=[VENDOR], server=True)
    spec = pod(workloads(COLLECTORS)["metrics"])
    files = mounted_files(api, kubeconfig, spec) | {
        "/etc/hosts": f"{vendor} {VENDOR}\n".encode(),
        "/etc/ssl/certs/ca-certificates.crt": certificate,
    }
    scrape = "/etc/vmagent/scrape.yaml"
    files[scrape] = files[scrape].replace(b"60s", b"1s")  # Avoid a one-minute wait.

    with (
        serving(first, 8000) as of_first,
        serving(second, 8000) as of_second,
        serving(admin, 3000) as of_admin,
        serving(vendor, 443, tls) as written,
        running_vmagent(api, tmp_path / "root", spec, files) as vmagent,
    ):

        def arrived() -> bool:
            assert vmagent.poll() is None
            # Snappy stores the first occurrence of a string uncompressed.
            has_metric = any("CANARY" in body for _, _, body in written)
            return has_metric and min(len(of_first), len(of_second)) > 1

        until(arrived, 120)

    assert {request[:2] for request in of_first + of_second} == {("/metrics", "")}
    assert of_admin == []
    credentials = base64.b64encode(b"123456:canary-metrics").decode()
    assert {request[:2] for request in written} == {("/api/prom/push", f"Basic {credentials}")}
