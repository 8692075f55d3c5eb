"""Kubernetes' API, for the program and the commands. Whichever manager answers is asked.

Not the official client: that knows one server only, and writes the key into temporary files.
"""

from __future__ import annotations

import http.client
import json
import os
import re
import ssl
from base64 import b64decode, b64encode
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import urlencode, urlsplit

import yaml

from honeydue.errors import NoAnswerError, OpsError

NAMESPACE: Final = "honeydue"
NAME: Final = "app.kubernetes.io/name"
"""The label that names the workload of an object."""
DEFAULT_CONTAINER: Final = "kubectl.kubernetes.io/default-container"
HANDS_OVER: Final = "honeydue.com/hands-over"
"""The label of a pod that passes its data on to its successor. An eviction would lose them."""
PULL_SECRET: Final = "gitea-credentials"
TAG_ANNOTATION: Final = "honeydue.com/image-tag"
"""Of a Deployment or CronJob: the commit that it runs. A change of it restarts nothing."""
FIELD_OWNER: Final = "pulumi-kubernetes-honeydue"
"""The field manager of all our objects. It begins as those of Pulumi's plugin do."""
APPLY: Final = "APPLY"
"""In place of a method: a PATCH that is a server-side apply."""
_PATCHES: Final = {"PATCH": "merge-patch+json", APPLY: "apply-patch+yaml"}
TIMEOUT: Final = 5.0  # seconds; the API server's own check of etcd takes up to 2
_GROUPS: Final = {
    **dict.fromkeys(("Deployment", "ReplicaSet", "DaemonSet", "StatefulSet"), "apis/apps"),
    **dict.fromkeys(("Job", "CronJob"), "apis/batch"),
    **dict.fromkeys(("Ingress", "NetworkPolicy"), "apis/networking.k8s.io"),
    **dict.fromkeys(("Role", "RoleBinding"), "apis/rbac.authorization.k8s.io"),
    **dict.fromkeys(("ClusterRole", "ClusterRoleBinding"), "apis/rbac.authorization.k8s.io"),
}

Object = Any  # a Kubernetes object as JSON


@dataclass(frozen=True)
class Answer:
    """`status` is HTTP's; 0 without an answer, and then `text` says why."""

    status: int
    text: str

    @property
    def ok(self) -> bool:
        return self.status in (200, 201, 202)

    @property
    def json(self) -> Any:
        return json.loads(self.text)


def path(kind: str, name: str = "", namespace: str = NAMESPACE) -> str:
    """The path of an object, or of its list. The namespace "" stands for all."""
    inside = f"/namespaces/{namespace}" if namespace and kind not in ("Node", "Namespace") else ""
    plural = re.sub("y$", "ie", kind.lower()) + ("es" if kind.endswith("s") else "s")
    return f"/{_GROUPS.get(kind, 'api')}/v1{inside}/{plural}/{name}".rstrip("/")


class Kubernetes:
    """Methods raise NoAnswerError when no manager answers, and OpsError for a refusal."""

    def __init__(self, kubeconfig: str) -> None:
        self.config = yaml.safe_load(kubeconfig)
        clusters, user = self.config["clusters"], self.config["users"][0]["user"]
        self.servers: dict[str, str] = {c["name"]: c["cluster"]["server"] for c in clusters}
        """Manager → the URL of its API server."""
        self.answering = next(iter(self.servers))
        """The manager that has answered last, and is asked first."""
        self._context = _trust(clusters[0]["cluster"], user)
        self._password = user.get("password", "")

    def get(self, *kinds: str, namespace: str = NAMESPACE) -> dict[str, list[Object]]:
        return defaultdict(list, {kind: self.all(kind, namespace) for kind in kinds})

    def all(self, kind: str, namespace: str = NAMESPACE, **selectors: str) -> list[Object]:
        answer = self.must("GET", f"{path(kind, '', namespace)}?{urlencode(selectors)}")
        return list(answer.json["items"])

    def find(self, kind: str, name: str, namespace: str = NAMESPACE) -> Object:
        """Returns None when there is no such object."""
        answer = self.must("GET", path(kind, name, namespace), also_ok=(404,))
        return answer.json if answer.ok else None

    def create(self, kind: str, name: str, namespace: str = NAMESPACE, **fields: Any) -> Object:
        body = {"metadata": {"name": name}, **fields}
        return self.must("POST", path(kind, "", namespace), body).json

    def patch(self, kind: str, name: str, namespace: str = NAMESPACE, **fields: Any) -> None:
        self.must("PATCH", path(kind, name, namespace), fields)

    def delete(self, kind: str, name: str, namespace: str = NAMESPACE, *, uid: str = "") -> None:
        """With a `uid`, a newer object of the same name stays."""
        options: dict[str, Any] = {"propagationPolicy": "Background"}  # with its pods
        if uid:
            options["preconditions"] = {"uid": uid}
        gone = (404, 409) if uid else (404,)
        self.must("DELETE", path(kind, name, namespace), options, also_ok=gone)

    def log(self, pod: str, namespace: str = NAMESPACE, **options: object) -> str:
        return self.text(f"{path('Pod', pod, namespace)}/log?{urlencode(options)}")

    def lines(self, where: str, *, silence: float) -> Iterator[bytes]:
        """The lines of an answer, as they arrive. Raises NoAnswerError when it breaks off, or when
        nothing has come for `silence` seconds. The next request then asks another manager first."""
        name = self.answering
        host = urlsplit(self.servers[name]).netloc
        connection = http.client.HTTPSConnection(host, timeout=TIMEOUT, context=self._context)
        try:
            connection.connect()
            connection.sock.settimeout(silence)
            connection.request("GET", where)
            response, rest = connection.getresponse(), b""
            if response.status != 200:
                message = _message(
                    Answer(response.status, response.read().decode(errors="replace"))
                )
                raise (NoAnswerError if response.status >= 429 else OpsError)(message, "ops status")
            while data := response.read1():
                *whole, rest = (rest + data).split(b"\n")
                yield from (line + b"\n" for line in whole)
            yield from filter(None, [rest])
        except (OSError, http.client.HTTPException) as error:
            names = [*self.servers]
            self.answering = names[names.index(name) - 1]
            raise NoAnswerError(f"{name}: {error}", "ops status") from None
        finally:
            connection.close()

    def text(self, where: str) -> str:
        """Returns "" instead of an error."""
        answer = self.ask("GET", where)
        return answer.text if answer.ok else ""

    def must(
        self, method: str, where: str, body: Any = None, *, also_ok: Collection[int] = ()
    ) -> Answer:
        answer = self.ask(method, where, body)
        if answer.ok or answer.status in also_ok:
            return answer
        if not answer.status:
            raise NoAnswerError(f"no API server answers ({answer.text})", "ops status")
        raise OpsError(f"the cluster refuses {method} {where}: {_message(answer)}", "ops status")

    def ask(self, method: str, where: str, body: Any = None) -> Answer:
        """Asks one manager after the other. Raises nothing."""
        silent = []
        for name in sorted(self.servers, key=lambda manager: manager != self.answering):
            answer = self.ask_one(self.servers[name], method, where, body)
            # A manager without etcd answers 429. To an eviction, 429 is the budget's "not now".
            unable = answer.status == 429 and not where.endswith("/eviction")
            if 0 < answer.status < 500 and not unable:
                self.answering = name
                return answer
            silent.append(f"{name}: {answer.status or answer.text}")
        return Answer(0, "; ".join(silent))

    def ask_one(self, server: str, method: str, where: str, body: Any = None) -> Answer:
        """Opens a new connection each time, because nodes come and go."""
        host = urlsplit(server).netloc
        connection = http.client.HTTPSConnection(host, timeout=TIMEOUT, context=self._context)
        headers = {"Content-Type": f"application/{_PATCHES.get(method, 'json')}"}
        method = "PATCH" if method == APPLY else method
        if where == "/db/info":  # K3s's own page, which no certificate opens
            credentials = b64encode(f"server:{self._password}".encode()).decode()
            headers["Authorization"] = f"Basic {credentials}"
        try:
            connection.request(method, where, body and json.dumps(body), headers)
            response = connection.getresponse()
            return Answer(response.status, response.read().decode(errors="replace"))
        except ssl.SSLCertVerificationError:
            return Answer(0, "its certificate is another cluster's")
        except TimeoutError:
            return Answer(0, "no answer")
        except (OSError, http.client.HTTPException) as error:
            return Answer(0, getattr(error, "strerror", "") or str(error))
        finally:
            connection.close()


def _message(answer: Answer) -> str:
    """One line: a webhook may write it, and it must not add a `fix:` line."""
    message = answer.json["message"] if answer.text.startswith("{") else answer.status
    return " ".join(str(message).split())


def _trust(cluster: Mapping[str, str], user: Mapping[str, str]) -> ssl.SSLContext:
    """Makes the TLS context. Python's default one refuses some of K3s's certificates since 3.13."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    # The kubeconfig of a cluster that was set up by hand may have these two options.
    unverified = cluster.get("insecure-skip-tls-verify")
    context.check_hostname = not (unverified or cluster.get("tls-server-name"))
    if unverified:
        context.verify_mode = ssl.CERT_NONE
    else:
        authority = b64decode(cluster["certificate-authority-data"]).decode()
        context.load_verify_locations(cadata=authority)
    # OpenSSL reads a client's key from files only. A pipe holds 16 KiB without a reader.
    readers = []
    for name in ("client-certificate-data", "client-key-data"):
        reader, writer = os.pipe()
        os.write(writer, b64decode(user[name]))
        os.close(writer)
        readers.append(reader)
    try:
        context.load_cert_chain(*(f"/dev/fd/{reader}" for reader in readers))
    finally:
        for reader in readers:
            os.close(reader)
    return context


# Reading objects


def dig(value: Any, *keys: str | int) -> Any:
    """`value[a][b]…`, or None where there is no such thing."""
    for key in keys:
        try:
            value = value[key]
        except (LookupError, TypeError):
            return None
    return value


def name_of(item: Object) -> str:
    return str(dig(item, "metadata", "name"))


def is_true(item: Object, kind: str) -> bool:
    """True when the object's condition of that type (`Ready`, `EtcdIsVoter`) holds."""
    return bool(condition(item, kind).get("status") == "True")


def condition(item: Object, kind: str) -> Any:
    """The entry of `status.conditions` of that type; {} when there is none."""
    conditions = dig(item, "status", "conditions") or ()
    return next((entry for entry in conditions if entry.get("type") == kind), {})
