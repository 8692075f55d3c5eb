"""Asks the cluster and each Traefik whether they take a middleware, before a route names it.

Traefik drops a route whose middleware is wrong or not loaded, and says so only in its log. So each
middleware first gets a route that no user reaches. One more route names a middleware that does not
exist: when a Traefik has logged that error, it has also judged the others.
"""

from __future__ import annotations

import re
import secrets
import time
from collections.abc import Mapping
from typing import Any, Final

from lightkube.resources.core_v1 import Pod

from honeydue.clients.kubernetes import NAME, NAMESPACE, SYSTEM, TRAEFIK_PODS, Kubernetes
from honeydue.clients.log_lines import sanitize
from honeydue.clients.objects import filled, is_terminating, is_true, name_of
from honeydue.clients.waiting import Report, wait_until
from honeydue.errors import OpsError

VERSION: Final = "traefik.io/v1alpha1"
BOOK: Final = "docs/book/05-traefik.md#middlewares"
SECONDS: Final = 90
_PATH: Final = f"/apis/{VERSION}/namespaces/{NAMESPACE}"
_TRIALS: Final = f"{_PATH}/ingressroutes?labelSelector={NAME}%3Dmiddleware-trial"


def check_schema(cluster: Kubernetes, setting: str, name: str, spec: Mapping[str, Any]) -> None:
    """A dry run. A cluster that is silent, or has no Traefik yet, is asked by the real one."""
    body = {"apiVersion": VERSION, "kind": "Middleware", "metadata": {"name": name}, "spec": spec}
    answer = cluster.try_request(
        "POST", f"{_PATH}/middlewares?dryRun=All&fieldValidation=Strict", body
    )
    if answer.status in (400, 422):
        message = re.sub(r".*?(strict decoding error|is invalid): ", "", answer.json["message"])
        raise _wrong(setting, message.replace('"spec.', '"').replace("spec.", ""))


def try_out(cluster: Kubernetes, settings: Mapping[str, str], report: Report) -> None:
    """`settings`: name of a Middleware → its place in the settings. Raises OpsError."""
    for _ in range(2):  # At the first time, a Traefik may have seen a route before its middleware.
        if not (errors := _trial(cluster, [*settings], report)):
            return
    name, message = errors[0]
    raise _wrong(settings[name], message)


def _wrong(setting: str, message: str) -> OpsError:
    what = f"Traefik does not take {setting}: {sanitize(message)[:300]}"
    return OpsError(what, f"correct it in the settings ({BOOK})")


def _trial(cluster: Kubernetes, names: list[str], report: Report) -> list[tuple[str, str]]:
    """The names of those that a Traefik refuses, each with its words."""
    trial = f"trial-{secrets.token_hex(4)}"
    began = time.monotonic()
    logs: dict[str, str] = {}

    def problems() -> list[str]:
        for pod in (pods := _traefiks(cluster)):
            seconds = round(time.monotonic() - began) + 5
            logs[pod] = cluster.log(pod, SYSTEM, sinceSeconds=seconds)
        late = [pod for pod in pods if f"{trial}-{len(names)}-" not in logs[pod]]
        return [f"{pod} has not loaded them" for pod in late] if pods else ["no Traefik is ready"]

    _traefiks(cluster)
    try:
        for number, name in enumerate([*names, "none"]):
            cluster.request("POST", f"{_PATH}/ingressroutes", _route(f"{trial}-{number}", name))
        if left := wait_until(problems, SECONDS, report):
            raise OpsError(f"the middlewares are not in use, because {left[0]}", "ops status")
        time.sleep(0.5)  # It logs the errors of one configuration in any order.
        problems()
    finally:
        cluster.try_request("DELETE", _TRIALS)
    return _refusals(trial, names, "\n".join(logs.values()))


def _refusals(trial: str, names: list[str], log: str) -> list[tuple[str, str]]:
    lines = [sanitize(line) for line in log.splitlines()]
    return [
        (name, _reason(line))
        for number, name in enumerate(names)
        # The first kind of line says why a middleware "does not exist".
        for sign in (f"middlewareName={NAMESPACE}-{name}", f"{trial}-{number}-")
        for line in lines
        if " ERR " in line and sign in line and (sign[0] == "t" or "reading" in line)
    ]


def _traefiks(cluster: Kubernetes) -> list[str]:
    """The pods that users reach."""
    pods = cluster.all(Pod, SYSTEM, labels=TRAEFIK_PODS)
    pods = [pod for pod in pods if is_true(pod, "Ready") and not is_terminating(pod)]
    for pod in pods:
        if "--providers.kubernetescrd" not in filled(filled(pod.spec).containers[0].args):
            what = "the Traefik that runs has older settings, and reads no middlewares"
            raise OpsError(what, "ops nodes upgrade; then run the same again")
    return [*map(name_of, pods)]


def _route(name: str, middleware: str) -> dict[str, Any]:
    route = {
        "kind": "Rule",
        "match": f"Host(`{name}.invalid`)",
        "middlewares": [{"name": middleware}],
        "services": [{"kind": "TraefikService", "name": "noop@internal"}],
    }
    return {
        "apiVersion": VERSION,
        "kind": "IngressRoute",
        "metadata": {"name": name, "labels": {NAME: "middleware-trial"}},
        "spec": {"entryPoints": ["web"], "routes": [route]},
    }


def _reason(line: str) -> str:
    reason = re.search(r'error="((?:[^"\\]|\\.)*)"', line)
    return reason[1].replace('\\"', '"') if reason else line
