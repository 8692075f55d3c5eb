"""The program's own pods in real containers, by a real kubelet."""

from __future__ import annotations

import re
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

import pytest
import yaml
from lightkube.resources.core_v1 import Event, Pod

from honeydue.clients.kubernetes.client import PULL_SECRET, Kubernetes
from honeydue.clients.registry import Credentials
from honeydue.diagnostics.diagnosis import Objects, diagnose
from honeydue.kubernetes.manifests import PRIORITIES, encoded
from rehearsal.cluster.clients import Api
from rehearsal.cluster.datacenter import LocalDatacenter
from rehearsal.home import EXAMPLE, Home
from rehearsal.registry.gitea import PULL_TOKEN, USER
from rehearsal.registry.service import Forge
from rehearsal.tools import binaries, cache
from tests.support.machines import machine, real_keys, user_data

pytestmark = [pytest.mark.images, pytest.mark.long]

GOLDEN: Final = Path(__file__).parent / "golden/deployment-api.yaml"
ADDRESS: Final = "127.35.0.1"
TIMEOUT_SECONDS: Final = 300.0  # generous, for overloaded machines


@pytest.fixture(scope="module")
def home(forge: Forge, forge_home: Home) -> Iterator[Home]:
    """Start a single-node cluster with real containers."""

    class Real(LocalDatacenter):
        def images_server(self) -> str:
            return forge.server

    cache.make(*binaries.PRODUCTION)
    cluster = Real(forge_home)
    cluster.start(machine(user_data(address=ADDRESS, keys=real_keys()), ADDRESS))
    try:
        soon(forge_home.kubeconfig.exists)
        yield forge_home
    finally:
        cluster.close()


def soon(met: Callable[[], Any]) -> None:
    limit = time.monotonic() + TIMEOUT_SECONDS
    while not met():
        assert time.monotonic() < limit
        time.sleep(0.2)


def start(forge: Forge, api: Api, namespace: str, token: str) -> None:
    """Start the api and the objects that it references in a separate namespace."""
    image = f"{forge.server}/{USER}/honeydue-api"
    arguments = [f"--build-arg={name}={value}" for name, value in forge.build_args.items()]
    arguments.append(f"--label=for={namespace}")  # A unique image forces the node to pull it.
    to = ["--provenance=false", "--target=api", "--push", f"--tag={image}:real", str(EXAMPLE)]
    forge.builder.build([*arguments, *to], forge.server)
    restricted = {"pod-security.kubernetes.io/enforce": "restricted"}
    api.create("/api/v1/namespaces", {"metadata": {"name": namespace, "labels": restricted}})
    for name, (value, _) in PRIORITIES.items():
        classes = "/apis/scheduling.k8s.io/v1/priorityclasses"
        api.create(classes, {"metadata": {"name": name}, "value": value})
    at = f"/api/v1/namespaces/{namespace}"
    wanted = yaml.safe_load(GOLDEN.read_text())
    (container,) = wanted["spec"]["template"]["spec"]["containers"]
    config, secrets = (next(iter(source.values())) for source in container["envFrom"])
    api.create(f"{at}/configmaps", {"metadata": config, "data": {"DEBUG": "false"}})
    api.create(f"{at}/secrets", {"metadata": secrets, "data": {"KEY": encoded("x")}})
    credentials = {
        ".dockerconfigjson": encoded(Credentials(forge.server, USER, token).docker_config)
    }
    kind = "kubernetes.io/dockerconfigjson"
    api.create(
        f"{at}/secrets", {"metadata": {"name": PULL_SECRET}, "type": kind, "data": credentials}
    )
    container["image"] = f"{image}@{forge.builder.digest(f'{image}:real')}"
    wanted["metadata"]["namespace"] = namespace
    api.create(f"/apis/apps/v1/namespaces/{namespace}/deployments", wanted)


def test_hardened_pod_becomes_ready(forge: Forge, home: Home) -> None:
    api = Api.of(home.kubeconfig.read_text())
    start(forge, api, "good", PULL_TOKEN)
    path = "/apis/apps/v1/namespaces/good/deployments/api"
    soon(lambda: ((api.get(path) or {}).get("status") or {}).get("availableReplicas") == 3)

    def kubectl(*words: str) -> str:
        command = ["kubectl", f"--kubeconfig={home.kubeconfig}", "--namespace=good", *words]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    assert "api" in kubectl("logs", "deployment/api")
    # The image has one binary, and its port is in use.
    assert "address already in use" in kubectl("exec", "deployment/api", "--", "/api")
    named = kubectl(
        "get", "pods", "-o=jsonpath={.items[0].status.containerStatuses[0].containerID}"
    )
    container = named.partition("://")[2]
    pids = subprocess.check_output(["pgrep", "--exact", "api"], text=True).split()
    processes = [Path("/proc") / pid for pid in pids]  # Another rehearsal may run an api, too.
    (process,) = (one for one in processes if container in (one / "cgroup").read_text())
    fields = dict(re.findall(r"(\w+):\s+(\S+)", (process / "status").read_text()))
    assert [fields[name] for name in ("Uid", "NoNewPrivs", "Seccomp")] == ["1000", "1", "2"]
    assert int(fields["CapEff"], 16) == 0
    assert re.search(r" / / ro[, ]", (process / "mountinfo").read_text())


def test_an_invalid_pull_token_is_diagnosed_from_a_real_kubelets_message(
    forge: Forge, home: Home
) -> None:
    api = Api.of(home.kubeconfig.read_text())
    cluster = Kubernetes(home.kubeconfig.read_text())
    start(forge, api, "bad", "wrong")

    def causes() -> str:
        objects = Objects(pods=cluster.all(Pod, "bad"), events=cluster.all(Event, "bad"))
        return " ".join(finding.cause for finding in diagnose(objects))

    soon(lambda: "the registry rejected the nodes' credentials" in causes())
