"""Reads a workload of the old cluster, including its variables and mounted files."""

from __future__ import annotations

import posixpath
import re
from base64 import b64decode
from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from typing import Final, NamedTuple

from ops.moving.json_cluster import JsonCluster, JsonObject, dig, is_true, name_of
from ops.moving.pods import RunningContainer, healthiest_last

KINDS: Final = ("Deployment", "StatefulSet", "DaemonSet", "CronJob", "Job")
_MIGRATES: Final = r"migrat|goose|alembic|flyway|liquibase|dbmate"
_UNDOES: Final = r"down|undo|roll.?back|revert|redo|reset|fresh|drop|clean|force|fake|seed|zero"
_SIDECARS: Final = r"proxy|sidecar|exporter|fluent|vector|promtail|alloy|otel|envoy|bouncer|agent"
_READABLE: Final = {"name", "configMap", "secret", "projected", "emptyDir"}

ObjectsByKind = Mapping[str, Mapping[str, JsonObject]]
"""The objects of a namespace: kind → name → object."""


class Value(NamedTuple):
    """The value of an environment variable, or the content of a mounted file."""

    text: str
    is_secret: bool
    """Whether the value comes from a Secret."""
    key: str = ""
    """The value's key in its Secret or ConfigMap."""


class Workload:
    def __init__(self, cluster: JsonCluster, objects: ObjectsByKind, manifest: JsonObject) -> None:
        self._cluster, self._objects, self.manifest = cluster, objects, manifest
        self.kind, self.name = str(manifest["kind"]), name_of(manifest)
        job = dig(manifest, "spec", "jobTemplate") or manifest
        self.template = job["spec"]["template"]
        self.labels: dict[str, str] = dig(self.template, "metadata", "labels") or {}
        self.spec = self.template["spec"]
        self.services = [
            service
            for service in objects["Service"].values()
            if (selector := service["spec"].get("selector")) and self.kind not in ("Job", "CronJob")
            if selector.items() <= self.labels.items()
        ]
        self.container = max(self.spec["containers"], key=self._main_container_rank)
        self.image = str(self.container["image"])
        self.sources: set[tuple[str, str]] = set()
        """The kind and name of each Secret and ConfigMap read for this workload."""

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"

    def _main_container_rank(self, container: JsonObject) -> tuple[bool, ...]:
        """Return a sort key that is highest for a pod's main container, and lower for sidecars."""
        default = "kubectl.kubernetes.io/default-container"
        targets = [port["targetPort"] for s in self.services for port in s["spec"].get("ports", ())]
        ports = [value for port in container.get("ports") or () for value in port.values()]
        image = repository_of(container["image"]).rpartition("/")[2]
        return (
            container["name"] == dig(self.template, "metadata", "annotations", default),
            not re.search(_SIDECARS, f"{container['name']} {image}") or image in self.name,
            container["name"] == self.name or image.endswith(self.name),
            any(target in ports for target in targets),
            len(container.get("envFrom") or ()) > 0,
        )

    @property
    def is_a_migration(self) -> bool:
        if self.kind != "Job" or is_true(self.manifest, "Failed"):
            return False
        words = " ".join([self.name, self.image.rpartition("/")[2], *self.command])
        migrates = re.search(_MIGRATES, words, re.IGNORECASE)
        return bool(migrates) and not re.search(rf"(?i)\b({_UNDOES})", words)

    @property
    def command(self) -> list[str]:
        return [*self.container.get("command", ()), *self.container.get("args", ())]

    @property
    def has_a_volume(self) -> bool:
        """Return whether the workload has a volume that outlives its pod."""
        volumes = self.spec.get("volumes") or ()
        return any(
            volume.keys() & {"persistentVolumeClaim", "hostPath", "nfs"} for volume in volumes
        )

    @cached_property
    def pod(self) -> JsonObject:
        """Return the workload's newest pod, preferring ready ones, or None if it has no pods."""
        pods = [pod for pod in self._objects["Pod"].values() if self._owns(pod)]
        return max(pods, key=healthiest_last, default=None)

    def _owns(self, item: JsonObject) -> bool:
        owner = dig(item, "metadata", "ownerReferences", 0)
        if not owner or (owner["kind"], owner["name"]) == (self.kind, self.name):
            return bool(owner)
        return self._owns(self._objects[owner["kind"]].get(owner["name"]))

    @property
    def status(self) -> JsonObject:
        """Return the main container's status, or an empty dict if it has never run."""
        statuses = dig(self.pod, "status", "containerStatuses") or ()
        return next((s for s in statuses if s["name"] == self.container["name"]), {})

    @property
    def running(self) -> RunningContainer | None:
        if not is_true(self.pod, "Ready"):
            return None
        return RunningContainer(self._cluster, self.pod, self.container["name"])

    def port_number(self, port: int | str | None) -> int | None:
        """Resolve a container port's name or number to its number."""
        named = {p.get("name"): p["containerPort"] for p in self.container.get("ports") or ()}
        return named.get(port) if isinstance(port, str) else port

    # Variables

    @cached_property
    def _declared(self) -> dict[str, Value]:
        """Return the main container's variables, preferring the values in a running pod.

        The pod has the values that the application actually uses, whereas a Secret or ConfigMap
        may have changed since the pod started.
        """
        declared: dict[str, Value] = {}
        for source in self.container.get("envFrom") or ():
            for key, value in self._data(source).items():
                declared[source.get("prefix", "") + key] = value
        for variable in self.container.get("env") or ():
            source = variable.get("valueFrom") or {}
            if not source:
                declared[variable["name"]] = _expanded(variable.get("value", ""), declared)
            elif (key := next(iter(source.values())).get("key")) in (data := self._data(source)):
                declared[variable["name"]] = data[key]
        actual = self.running.variables() if self.running else {}
        return {n: value._replace(text=actual.get(n, value.text)) for n, value in declared.items()}

    @property
    def variables(self) -> dict[str, Value]:
        return {name: value for name, value in self._declared.items() if value.text}

    @property
    def empty_variables(self) -> set[str]:
        return self._declared.keys() - self.variables.keys()

    @property
    def field_variables(self) -> list[JsonObject]:
        """Return the variables that come from the Downward API, such as the pod's IP address."""
        variables = self.container.get("env") or ()
        return [
            v for v in variables if {"fieldRef", "resourceFieldRef"} & set(v.get("valueFrom", ()))
        ]

    # Files

    @cached_property
    def mounts(self) -> dict[str, JsonObject]:
        """Map each mount path to its volume, including the mount's `subPath`."""
        volumes = {volume["name"]: volume for volume in self.spec.get("volumes") or ()}
        return {
            posixpath.normpath(mount["mountPath"]): volumes.get(mount["name"], {})
            | {key: mount[key] for key in mount.keys() & {"subPath"}}
            for mount in self.container.get("volumeMounts") or ()
        }

    @cached_property
    def files(self) -> dict[str, Value]:
        """Map the path of each file mounted from a Secret or a ConfigMap to its content."""
        files = {}
        for path, volume in self.mounts.items():
            for name, value in self._in_volume(volume):
                relative = posixpath.relpath(name, volume.get("subPath") or ".")
                if not relative.startswith(".."):
                    files[posixpath.normpath(f"{path}/{relative}")] = value
        return files

    @property
    def is_fully_read(self) -> bool:
        """Return whether all of the workload's configuration could be read from the API server.

        False if a sidecar, an init container or a volume driver may supply more files, or if a
        referenced Secret or ConfigMap was not found.
        """
        is_alone = len(self.spec["containers"]) == 1 and not self.spec.get("initContainers")
        return all(
            volume.keys() - {"subPath"} <= _READABLE and (is_alone or "emptyDir" not in volume)
            for volume in self.mounts.values()
        ) and all(name in self._objects[kind] for kind, name in self.sources)

    def _in_volume(self, volume: JsonObject) -> Iterator[tuple[str, Value]]:
        for source in dig(volume, "projected", "sources") or [volume]:
            data = self._data(source)
            items = dig(source.get("secret") or source.get("configMap"), "items")
            for item in items or [{"key": key, "path": key} for key in data]:
                if item["key"] in data:
                    yield item["path"], data[item["key"]]

    def _data(self, source: JsonObject) -> dict[str, Value]:
        """Return the data of the Secret or ConfigMap that a variable or a volume references."""
        for field, reference in source.items():
            if field.startswith(("secret", "configMap")):
                kind = "Secret" if field.startswith("secret") else "ConfigMap"
                name = reference.get("secretName") or reference["name"]
                self.sources.add((kind, name))
                return data_of(self._objects[kind].get(name), is_secret=kind == "Secret")
        return {}


def data_of(item: JsonObject, *, is_secret: bool) -> dict[str, Value]:
    """Decode the data of a Secret or a ConfigMap.

    Bytes that are not UTF-8 become surrogates, which settings validation rejects.
    """
    encoded = dig(item, "data" if is_secret else "binaryData") or {}
    texts = {key: b64decode(encoded[key]).decode(errors="surrogateescape") for key in encoded}
    if not is_secret:
        texts |= dig(item, "data") or {}
    return {key: Value(text, is_secret, key) for key, text in texts.items()}


def repository_of(image: str) -> str:
    """Return the image name without its tag and digest."""
    return re.sub(r"(:[^/:@]+)?(@.*)?$", "", image)


def expand(text: str, values: Mapping[str, str]) -> str:
    """Expand `$(NAME)` references, as Kubernetes does."""
    return re.sub(r"\$(\$)|\$\(([^()]+)\)", lambda it: it[1] or values.get(it[2], it[0]), text)


def _expanded(text: str, earlier: Mapping[str, Value]) -> Value:
    names: Sequence[str] = re.findall(r"\$\(([^()]+)\)", text)
    is_secret = any(earlier[name].is_secret for name in names if name in earlier)
    return Value(expand(text, {name: value.text for name, value in earlier.items()}), is_secret)
