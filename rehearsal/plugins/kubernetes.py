"""The kubernetes plugin: server-side apply on the real API server, as the official plugin does it.

It plays the kinds and the settings that the program uses: an object that exists already is taken
over, and a Secret that is not immutable is changed in place. It waits only for Deployments, and
leaves fields alone that kubectl has added. tests/kubernetes/test_plugins.py runs both plugins.
"""

import json
import re
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final
from urllib.parse import urlencode

from rehearsal.cluster.clients import APPLY, Api, Refused, Unreachable
from rehearsal.plugins.provider import (
    UNKNOWN,
    NotFoundError,
    PartialCreateError,
    Properties,
    Provider,
    ProviderError,
    Step,
    secret,
)

# Kind → what cannot be changed in place (pulumi-kubernetes, provider/pkg/provider/diff.go). That
# ConfigMaps and Secrets are replaced is the official plugin's own choice: their readers restart.
REPLACES: Final[Mapping[str, tuple[str, ...]]] = {
    "ConfigMap": ("data", "binaryData"),
    "Deployment": ("spec.selector",),
    "Job": ("spec.selector", "spec.template"),
    "Secret": ("type", "data", "stringData"),
    "Service": ("spec.clusterIP",),
}
WAIT_SECONDS: Final = 600.0  # to be ready, or deleted, unless the program says otherwise
LOOK_SECONDS: Final = 0.2
REVISION: Final = "deployment.kubernetes.io/revision"
CONTROLLER: Final = "its controller"


class KubernetesProvider(Provider):
    """Whether the cluster answers is found out once, here, as the official plugin does it. So the
    program's provider must wait until the cluster is ready."""

    replaced_with = frozenset({"clusterIdentifier"})

    def __init__(self, inputs: Properties) -> None:
        self._api: Api | None = None
        self._why = "its kubeconfig is not known yet"
        if inputs.get("kubeconfig") != UNKNOWN:
            api = Api.of(inputs.get("kubeconfig") or "")
            try:
                api.call("GET", "/version")
                self._api = api
            except (Unreachable, Refused) as error:
                self._why = str(error)

    def check(self, step: Step) -> dict[str, str]:  # noqa: ARG002 - the API server checks it
        return {}

    def replaces(self, step: Step) -> tuple[list[str], bool]:
        """By the inputs alone: `read` puts into them what was changed in the cluster."""
        kind = step.type.rpartition(":")[2]
        fields = REPLACES.get(kind, ())
        if kind == "Secret" and not step.new.get("immutable"):
            fields = ("type",)
        fields += ("metadata.name", "metadata.namespace")
        replaces = [path for path in fields if _at(step.old, path) != _at(step.new, path)]
        # Two objects cannot have one name, not even while one replaces the other.
        return replaces, id_of(step.old) == id_of(step.new)

    def create(self, step: Step) -> tuple[str, Properties]:
        if step.is_preview:
            self._try(step)
            return "", step.new
        return id_of(step.new), _with_inputs(self._put(step), step.new)

    def read(self, step: Step) -> tuple[Properties, Properties]:
        path = path_of(step.type, step.id)
        live = self._reach().get(path)
        if live is None:
            raise NotFoundError(f"{step.id} is not in the cluster")
        try:
            meant = self._apply(path, step.old, is_preview=True)
        except Refused:  # what is there cannot become ours any more: show all that differs
            meant = step.old
        inputs = as_live(step.old, meant, live)
        return inputs, _with_inputs(live, inputs)

    def update(self, step: Step) -> Properties:
        is_known = UNKNOWN not in json.dumps(step.new)
        if self._api and is_known and not self._api.get(path_of(step.type, step.id)):
            raise ProviderError(f'{step.new["kind"]} "{step.id}" not found')
        if step.is_preview:
            self._try(step)
            return _with_inputs({**step.outputs, **step.new}, step.new)
        return _with_inputs(self._put(step), step.new)

    def delete(self, step: Step) -> None:
        path = path_of(step.type, step.id)
        live = self._reach().get(path)
        if live is None or step.type.endswith("Patch"):  # a patch leaves what it has set
            return
        self._reach().call("DELETE", path, {"propagationPolicy": "Foreground"})
        until = time.monotonic() + (step.timeout or WAIT_SECONDS)
        uid = live["metadata"]["uid"]
        while (now := self._reach().get(path)) and now["metadata"]["uid"] == uid:
            if time.monotonic() > until or step.cancelled():
                finalizers = ", ".join(now["metadata"].get("finalizers", ()))
                raise ProviderError(f"{step.id} is still being deleted ({finalizers})")
            time.sleep(LOOK_SECONDS)

    def _reach(self) -> Api:
        if self._api is None:
            raise ProviderError(
                f"configured Kubernetes cluster is unreachable: {self._why}. If its nodes are "
                "lost, and not merely off: docs/rebuild.md"
            )
        return self._api

    def _apply(self, path: str, inputs: Properties, *, is_preview: bool = False) -> Properties:
        """Where somebody else owns a field that differs, the API server refuses, unless forced."""
        query = {
            "fieldManager": _mark(inputs, "patchFieldManager") or "pulumi-kubernetes",
            "force": _mark(inputs, "patchForce") or "false",
            **({"dryRun": "All"} if is_preview else {}),
        }
        return dict(self._reach().call("PATCH", f"{path}?{urlencode(query)}", inputs, APPLY))

    def _try(self, step: Step) -> None:
        """In a preview the API server checks what `up` would send, if all of it is known."""
        if self._api is None or UNKNOWN in json.dumps(step.new):
            return
        try:
            self._apply(path_of(step.type, id_of(step.new)), step.new, is_preview=True)
        except Refused as refusal:
            # What is there now may be deleted first, and what is missing be made by then.
            later = refusal.status in {404, 409} or "field is immutable" in str(refusal)
            if step.id or not later:
                raise

    def _put(self, step: Step) -> Properties:
        """Applies it, and waits until it is ready."""
        path, live, began = path_of(step.type, id_of(step.new)), None, time.monotonic()
        while live is None:
            try:
                live = self._apply(path, step.new)
            except Refused as refusal:  # 404 also while the definition of its kind is just made
                if refusal.status != 404 or time.monotonic() > began + 30:
                    raise
                time.sleep(LOOK_SECONDS)
        until = time.monotonic() + (step.timeout or WAIT_SECONDS)
        while (waits_for := _waits_for(live)) and not (step.id and self._is_overlooked(live)):
            if step.cancelled() and step.id:  # The official plugin records nothing of it.
                raise ProviderError("Resource operation was cancelled")
            if time.monotonic() > until or step.cancelled():
                reason = f"it is not ready: it waits for {waits_for}"
                raise PartialCreateError(reason, id_of(step.new), _with_inputs(live, step.new))
            time.sleep(LOOK_SECONDS)
            with suppress(Unreachable):  # a node may restart meanwhile
                live = self._reach().get(path) or live
        return live

    def _is_overlooked(self, deployment: Properties) -> bool:
        """The official plugin takes a ReplicaSet without replicas for ready. So it mostly does not
        wait for a `Recreate`, nor for a ReplicaSet that comes back."""
        if deployment["spec"]["strategy"]["type"] == "Recreate":
            return True
        metadata = deployment["metadata"]
        listed = self._reach().get(f"/apis/apps/v1/namespaces/{metadata['namespace']}/replicasets")
        own = [
            item["metadata"]["annotations"]
            for item in (listed or {}).get("items", ())
            if metadata["uid"] in str(item["metadata"].get("ownerReferences"))
        ]
        newest: Properties = max(own, key=lambda notes: int(notes[REVISION]), default={})
        return _waits_for(deployment) != CONTROLLER and f"{REVISION}-history" in newest


def _with_inputs(live: Properties, inputs: Properties) -> Properties:
    """The official plugin keeps the inputs among the outputs. We do not know which are secret."""
    return {**live, "__inputs": secret(inputs)}


def _waits_for(live: Properties) -> str:
    """Says why a Deployment is not rolled out."""
    if live["kind"] != "Deployment" or _mark(live, "skipAwait") == "true":
        return ""
    status, wanted = live.get("status") or {}, live["spec"]["replicas"]
    if status.get("observedGeneration", 0) < live["metadata"]["generation"]:
        return CONTROLLER
    updated = status.get("updatedReplicas", 0)
    ready = min(updated, status.get("availableReplicas", 0))
    if ready < wanted:
        return f"pods, {ready} of {wanted} ready"
    return "old pods to end" if status.get("replicas", 0) > updated else ""


def id_of(inputs: Properties) -> str:
    """`<namespace>/<name>`, or `<name>` of what is in no namespace."""
    metadata = inputs["metadata"]
    return "/".join(str(metadata[key]) for key in ("namespace", "name") if metadata.get(key))


def path_of(type_: str, id_: str) -> str:
    """The object's address in the API."""
    version, _, kind = type_.removeprefix("kubernetes:").removeprefix("core/").rpartition(":")
    plural = re.sub("y$", "ie", re.sub("s$", "se", kind.removesuffix("Patch").lower())) + "s"
    namespace, _, name = id_.rpartition("/")
    within = f"/namespaces/{namespace}" if namespace else ""
    return f"/{'apis' if '/' in version else 'api'}/{version}{within}/{plural}/{name}"


def _at(inputs: Properties, path: str) -> Any:
    value: Any = inputs
    for name in path.split("."):
        value = value.get(name) if isinstance(value, dict) else value  # it may be UNKNOWN
    return value


def _mark(item: Properties, name: str) -> str | None:
    """What an annotation of Pulumi's says."""
    return (item["metadata"].get("annotations") or {}).get(f"pulumi.com/{name}")


def as_live(inputs: Any, meant: Any, live: Any) -> Any:
    """The inputs, with what the cluster has where that differs from them.

    `meant`: what the API server makes of the inputs. So "1000m" is "1", and no default a change.
    """
    if meant == live:
        return inputs
    if all(isinstance(side, dict) for side in (inputs, meant, live)):
        return {
            key: as_live(value, meant.get(key), live.get(key))
            for key, value in inputs.items()
            if key in live or key not in meant
        }
    return live
