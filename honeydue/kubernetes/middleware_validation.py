"""Validates middlewares with the API server and every Traefik pod before a route uses them.

Traefik drops a route whose middleware is invalid or not loaded, and reports this only in its log.
Each middleware is therefore first attached to a test route that users cannot reach. A final test
route references a nonexistent middleware. Once a Traefik pod logs that error, it has also processed
the other routes.
"""

from __future__ import annotations

import re
import secrets
import time
from collections.abc import Mapping
from typing import Any, Final

from lightkube.resources.core_v1 import Pod

from honeydue import suggest
from honeydue.clients.kubernetes.client import NAME, NAMESPACE, SYSTEM, TRAEFIK_PODS, Kubernetes
from honeydue.clients.kubernetes.log_lines import sanitize
from honeydue.clients.kubernetes.objects import filled, is_terminating, is_true, name_of
from honeydue.errors import OpsError
from honeydue.local.waiting import Report, wait_until

VERSION: Final = "traefik.io/v1alpha1"
BOOK: Final = "docs/book/05-traefik.md#middlewares"
SECONDS: Final = 90
_PATH: Final = f"/apis/{VERSION}/namespaces/{NAMESPACE}"
_TRIALS: Final = f"{_PATH}/ingressroutes?labelSelector={NAME}%3Dmiddleware-trial"


def check_schema(cluster: Kubernetes, setting: str, name: str, spec: Mapping[str, Any]) -> None:
    """Validate a Middleware with a server-side dry run. Raises OpsError if it is invalid.

    The check is skipped if the cluster is unreachable or Traefik's CRDs are not installed yet.
    """
    body = {"apiVersion": VERSION, "kind": "Middleware", "metadata": {"name": name}, "spec": spec}
    response = cluster.try_request(
        "POST", f"{_PATH}/middlewares?dryRun=All&fieldValidation=Strict", body
    )
    if response.status in (400, 422):
        message = re.sub(r".*?(strict decoding error|is invalid): ", "", response.json["message"])
        raise _invalid(setting, message.replace('"spec.', '"').replace("spec.", ""))


def validate(cluster: Kubernetes, settings: Mapping[str, str], report: Report) -> None:
    """Check that every Traefik pod accepts the middlewares. Raises OpsError otherwise.

    `settings` maps each Middleware's name to its config path, for use in error messages.
    """
    for _ in range(2):  # Retry once: Traefik may have seen a route before its middleware.
        if not (errors := _trial(cluster, list(settings), report)):
            return
    name, message = errors[0]
    raise _invalid(settings[name], message)


def _invalid(setting: str, message: str) -> OpsError:
    what = f"Traefik rejected {setting}: {sanitize(message)[:300]}"
    return OpsError(what, f"correct the middleware in the stack config ({BOOK})")


def _trial(cluster: Kubernetes, names: list[str], report: Report) -> list[tuple[str, str]]:
    """Attach the middlewares to test routes. Return the name and error of each rejected one."""
    trial = f"trial-{secrets.token_hex(4)}"
    started = time.monotonic()
    logs: dict[str, str] = {}

    def problems() -> list[str]:
        pods = _ready_traefik_pods(cluster)
        if not pods:
            return ["no Traefik pod is ready"]
        for pod in pods:
            seconds = round(time.monotonic() - started) + 5
            logs[pod] = cluster.log(pod, SYSTEM, sinceSeconds=seconds)
        pending = [pod for pod in pods if f"{trial}-{len(names)}-" not in logs[pod]]
        return [f"{pod} has not loaded the new middlewares yet" for pod in pending]

    _ready_traefik_pods(cluster)
    try:
        for number, name in enumerate([*names, "none"]):
            route = _route(f"{trial}-{number}", name)
            # Its name is random, so a conflict means that a response was lost.
            cluster.request("POST", f"{_PATH}/ingressroutes", route, also_ok=(409,))
        if unresolved := wait_until(problems, SECONDS, report):
            raise OpsError(
                f"could not validate the new middlewares: {unresolved[0]}", suggest.ops("status")
            )
        time.sleep(0.5)  # Traefik logs the errors of one configuration in arbitrary order.
        problems()
    finally:
        cluster.try_request("DELETE", _TRIALS)
    return _rejections(trial, names, "\n".join(logs.values()))


def _rejections(trial: str, names: list[str], log: str) -> list[tuple[str, str]]:
    lines = [sanitize(line) for line in log.split("\n")]
    errors = [line for line in lines if " ERR " in line]
    rejections = []
    for number, name in enumerate(names):
        # Prefer the middleware's own error. The route's error may only be "does not exist".
        for line in errors:
            if f"middlewareName={NAMESPACE}-{name}" in line and "reading" in line:
                rejections.append((name, _reason(line)))
        for line in errors:
            if f"{trial}-{number}-" in line:
                rejections.append((name, _reason(line)))
    return rejections


def _ready_traefik_pods(cluster: Kubernetes) -> list[str]:
    """Return the names of ready Traefik pods. Raises OpsError if one cannot load middlewares."""
    pods = cluster.all(Pod, SYSTEM, labels=TRAEFIK_PODS)
    pods = [pod for pod in pods if is_true(pod, "Ready") and not is_terminating(pod)]
    for pod in pods:
        if "--providers.kubernetescrd" not in filled(filled(pod.spec).containers[0].args):
            what = "Traefik is running with outdated settings and cannot load middlewares"
            raise OpsError(what, f"{suggest.ops('nodes upgrade')}; then rerun the command")
    return list(map(name_of, pods))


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
