"""Kubernetes' API, for the program and the commands. Whichever manager answers is asked.

Objects have lightkube's types, and objects.py reads them. `request` and `try_request` are for
what lightkube lacks, and for kinds that are known only when the program runs.
"""

from __future__ import annotations

import json
import weakref
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Final, TypeVar, cast
from urllib.parse import urlencode

import httpx2
import lightkube
import yaml
from lightkube.config.models import Cluster as Endpoint
from lightkube.config.models import User
from lightkube.core.client import FieldSelector, LabelSelector
from lightkube.core.resource import NamespacedResource, Resource, api_info
from lightkube.resources.core_v1 import Pod
from lightkube.types import PatchType

from honeydue import commands
from honeydue.clients.managers import Failover, cause_of, message_in, tls_context
from honeydue.clients.waiting import waiting_for
from honeydue.errors import OpsError, RefusedError, UnreachableError

NAMESPACE: Final = "honeydue"
SYSTEM: Final = "kube-system"
HEARTBEAT: Final = "honeydue-heartbeat"
"""The namespace of the heartbeat, and the name of its objects."""
ALL_NAMESPACES: Final = "*"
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
CLIENT_NAME: Final = "honeydue"
"""The field manager of changes that the program and `ops` make outside of Pulumi."""
TRAEFIK_PODS: Final[LabelSelector] = {NAME: "traefik"}
APPLY: Final = "APPLY"
"""In place of a method: a PATCH that is a server-side apply."""
JSON_PATCH: Final = "JSON_PATCH"
"""In place of a method: a PATCH with a list of operations (RFC 6902)."""
TIMEOUT: Final = 5.0  # seconds; the API server's own check of etcd takes up to 2
_ANY_MANAGER: Final = "https://manager.invalid"
"""Failover puts a manager's address in its place."""
_PATCHES: Final = {
    "PATCH": PatchType.MERGE.value,
    APPLY: PatchType.APPLY.value,
    JSON_PATCH: PatchType.JSON.value,
}

Kind = TypeVar("Kind", bound=Resource)
Manifest = dict[str, Any]
"""An object of any kind as JSON, as Pulumi's state has it."""


@dataclass(frozen=True)
class Response:
    """`status` is HTTP's; 0 without an answer, and then `text` says why."""

    status: int
    text: str

    @property
    def ok(self) -> bool:
        return self.status in (200, 201, 202)

    @property
    def json(self) -> Any:
        return json.loads(self.text)


def path(kind: type[Resource], name: str = "", namespace: str = NAMESPACE) -> str:
    """Return the path of an object, or without a name that of its list."""
    about = api_info(kind)
    root = "/apis" if about.resource.group else "/api"
    inside = f"/namespaces/{namespace}" if issubclass(kind, NamespacedResource) else ""
    return f"{root}/{about.resource.api_version}{inside}/{about.plural}/{name}".rstrip("/")


class Kubernetes:
    """Methods raise UnreachableError when no manager answers, and RefusedError for a refusal."""

    def __init__(self, kubeconfig: str, transport: httpx2.BaseTransport | None = None) -> None:
        self.config = yaml.safe_load(kubeconfig)
        clusters = self.config["clusters"]
        self.servers: dict[str, str] = {c["name"]: c["cluster"]["server"] for c in clusters}
        """Manager → the URL of its API server."""
        if transport is None:
            context = tls_context(clusters[0]["cluster"], self.config["users"][0]["user"])
            # Each followed log holds a connection, and the default allows only a hundred.
            unlimited = httpx2.Limits(max_connections=None)
            transport = httpx2.HTTPTransport(verify=context, limits=unlimited)
        weakref.finalize(self, transport.close)
        self._failover = Failover(self.servers, transport)
        self._one = httpx2.Client(transport=transport, timeout=TIMEOUT)
        self._any = httpx2.Client(transport=self._failover, timeout=TIMEOUT)
        self._typed = lightkube.Client(
            lightkube.KubeConfig.from_one(cluster=Endpoint(server=_ANY_MANAGER), user=User()),
            timeout=httpx2.Timeout(TIMEOUT),
            transport=self._failover,
            trust_env=False,
            field_manager=CLIENT_NAME,
        )

    @property
    def current_manager(self) -> str:
        """The name of the manager that has answered last."""
        return self._failover.current_manager

    def all(
        self,
        kind: type[Kind],
        namespace: str = NAMESPACE,
        *,
        labels: LabelSelector | None = None,
        fields: FieldSelector | None = None,
    ) -> list[Kind]:
        """List the objects that these selectors choose."""
        listing = self._typed.list(
            cast("Any", kind), namespace=namespace, labels=labels, fields=fields
        )
        with _explaining_refusals():
            return list(listing)

    def find(self, kind: type[Kind], name: str, namespace: str = NAMESPACE) -> Kind | None:
        """Return None when there is no such object."""
        try:
            return self.get(kind, name, namespace)
        except RefusedError as error:
            if error.code == "404":
                return None
            raise

    def get(self, kind: type[Kind], name: str, namespace: str = NAMESPACE) -> Kind:
        """Return an object that must exist."""
        with _explaining_refusals():
            return cast("Kind", self._typed.get(cast("Any", kind), name, namespace=namespace))

    def create(self, item: Kind, namespace: str = NAMESPACE) -> Kind:
        """Return it as the cluster has stored it."""
        with _explaining_refusals():
            return cast("Kind", self._typed.create(cast("Any", item), namespace=namespace))

    def patch(
        self, kind: type[Resource], name: str, namespace: str = NAMESPACE, **fields: Any
    ) -> None:
        """Merge these fields into an object. None removes a field."""
        with _explaining_refusals():
            self._typed.patch(
                cast("Any", kind), name, fields, namespace=namespace, patch_type=PatchType.MERGE
            )

    def delete(
        self, kind: type[Resource], name: str, namespace: str = NAMESPACE, *, uid: str = ""
    ) -> None:
        """Delete an object if it exists. With a `uid`, a newer one of the same name stays."""
        options: dict[str, Any] = {"propagationPolicy": "Background"}  # with its pods
        if uid:
            options["preconditions"] = {"uid": uid}
        gone = (404, 409) if uid else (404,)
        self.request("DELETE", path(kind, name, namespace), options, also_ok=gone)

    def log(self, pod: str, namespace: str = NAMESPACE, **options: object) -> str:
        """Return "" instead of an error. `options` are Kubernetes' own."""
        return self.text(f"{path(Pod, pod, namespace)}/log?{urlencode(options)}")

    def lines(self, where: str, *, silence: float) -> Iterator[bytes]:
        """Yield the lines of an answer as they arrive.

        Raises UnreachableError when it breaks off, or when nothing has come for `silence` seconds.
        The next request then asks another manager first.
        """
        name = self.current_manager
        timeout = httpx2.Timeout(TIMEOUT, read=silence)
        try:
            with self._one.stream("GET", self.servers[name] + where, timeout=timeout) as response:
                if not response.is_success:
                    response.read()
                    failure = UnreachableError if response.status_code >= 429 else OpsError
                    raise failure(_message(_answer(response)), commands.ops("status"))
                yield from _split_lines(response.iter_bytes())
        except httpx2.TransportError as error:
            if name == self.current_manager:
                self._failover.prefer_another()
            raise UnreachableError(f"{name}: {cause_of(error)}", commands.ops("status")) from None

    def text(self, where: str) -> str:
        """Return a page, or "" instead of an error."""
        answer = self.try_request("GET", where)
        return answer.text if answer.ok else ""

    def request(
        self, method: str, where: str, body: Any = None, *, also_ok: Collection[int] = ()
    ) -> Response:
        """Send a request that has to succeed, or to get one of the statuses `also_ok`."""
        answer = self.try_request(method, where, body)
        if answer.ok or answer.status in also_ok:
            return answer
        if not answer.status:
            raise UnreachableError(answer.text, commands.ops("status"))
        raise _refusal(method, where, answer)

    def try_request(
        self, method: str, where: str, body: Any = None, auth: tuple[str, str] | None = None
    ) -> Response:
        """Send a request, and raise nothing."""
        try:
            response = self._any.request(
                "PATCH" if method in _PATCHES else method,
                _ANY_MANAGER + where,
                json=body,
                headers={"Content-Type": _PATCHES.get(method, "application/json")},
                auth=auth,
            )
        except UnreachableError as error:
            return Response(0, error.what)
        return _answer(response)

    @waiting_for("the cluster")
    def try_server(self, server: str, where: str) -> Response:
        """Get a page of the API server with this URL, and raise nothing."""
        try:
            return _answer(self._one.get(server + where))
        except httpx2.TransportError as error:
            return Response(0, cause_of(error))


def _answer(response: httpx2.Response) -> Response:
    return Response(response.status_code, response.text)


def _split_lines(chunks: Iterator[bytes]) -> Iterator[bytes]:
    """Split at line feeds only, and keep them: the lines may be a command's binary output."""
    rest = b""
    for chunk in chunks:
        *whole, rest = (rest + chunk).split(b"\n")
        yield from (line + b"\n" for line in whole)
    if rest:
        yield rest


@contextmanager
def _explaining_refusals() -> Iterator[None]:
    try:
        yield
    except lightkube.ApiError as error:
        raise _refusal(
            error.request.method, error.request.url.path, _answer(error.response)
        ) from None


def _refusal(method: str, where: str, answer: Response) -> RefusedError:
    what = f"the cluster refuses {method} {where}: {_message(answer)}"
    return RefusedError(what, commands.ops("status"), str(answer.status))


def _message(answer: Response) -> str:
    return message_in(answer.text) or str(answer.status)


def name_in(manifest: Mapping[str, Any]) -> str:
    """Return the name of an object that is given as JSON."""
    return str(manifest.get("metadata", {}).get("name"))
