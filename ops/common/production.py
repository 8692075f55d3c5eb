"""A production as the objects in its cluster show it, whether or not this program has made it.

It has the Deployments api, worker and admin, Redis and an Ingress, with any names around them.
"""

from __future__ import annotations

import base64
import json
import re
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from honeydue import application
from honeydue.application import ENVIRONMENT, MADE_BY_THE_PROGRAM, SECRETS
from honeydue.build import SERVICES
from honeydue.errors import OpsError
from ops.common.cluster import Cluster, Object, dig, name_of
from ops.common.programs import run

REDIS: Final = "redis"
_WORKLOADS: Final = ("Deployment", "StatefulSet", "DaemonSet", "CronJob")
_KINDS: Final = (*_WORKLOADS, "ConfigMap", "Secret", "Service", "Ingress", "Pod")
_IMAGE: Final = re.compile(r"([^/]+)/(.+)/([^/:@]+)-api(?::([^@]+))?(?:@.*)?")
_LOOKS_SECRET: Final = re.compile(r"\w+_(KEY|SECRET|PASSWORD|TOKEN|DSN)=.*|.*://[^/@]*:[^/@]*@.*")
_KNOWN: Final = {each.name: each for each in (*ENVIRONMENT, *SECRETS)}
_SECRETS: Final = {each.name for each in SECRETS}
_CONNECTIONS: Final = 13  # of each pod (honeydue/application.py)


class Production:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.left_out: list[str] = []
        """Parts of that production that this program does not take over."""
        self._objects = {
            kind: [each for each in objects if not _namespace(each).startswith("kube-")]
            for kind, objects in cluster.get(*map(str.lower, _KINDS), everywhere=True).items()
        }

    @staticmethod
    @contextmanager
    def open(kubeconfig: str) -> Iterator[Production]:
        file = f"--kubeconfig={Path(kubeconfig).expanduser()}"
        shown = run("kubectl", "config", "view", "--raw", "--minify", "--flatten", file)
        with tempfile.NamedTemporaryFile(prefix="honeydue-") as copy:
            try:
                cluster = Cluster(shown.stdout, Path(copy.name))
            except (LookupError, TypeError, ValueError):
                raise OpsError(
                    f"{kubeconfig} is no kubeconfig with a certificate",
                    "name the file with which kubectl reaches the production that runs today",
                ) from None
            yield Production(cluster)

    def workload(self, name: str) -> Object:
        """The Deployment `api` or `honeydue-api`, or whose image has such a name."""
        named = re.compile(rf"(.*[-/])?{name}([:@].*)?")
        found = [
            each
            for each in (*self._all("Deployment"), *self._all("StatefulSet"))
            for container in _pod(each)["containers"]
            if named.fullmatch(name_of(each)) or named.fullmatch(container["image"])
        ]
        if found:
            return min(found, key=lambda each: len(name_of(each)))  # `api`, and not `weather-api`
        raise OpsError(
            f"the cluster of {', '.join(self.cluster.servers.values())} has no Deployment {name}",
            f"this program runs {', '.join(SERVICES)} and {REDIS}: use these names",
        )

    def _all(self, kind: str) -> list[Object]:
        return self._objects.get(kind, [])

    # The images

    def images(self) -> tuple[str, str, str, str]:
        """Registry, owner, name and tag: `gitea.treytartt.com`, `admin`, `honeydue`, `237c6b8`."""
        image = _container(self.workload("api"), "api")["image"]
        if not (parts := _IMAGE.fullmatch(image)):
            raise OpsError(
                f"the image {image} is not called <registry>/<owner>/<name>-api",
                "push the three images by such names and deploy them; then run this again",
            )
        return parts[1], parts[2], parts[3], parts[4] or ""

    def digests(self) -> dict[str, str]:
        """Service → digest of the image that its pods run."""
        found = {}
        for service in SERVICES:
            workload = self.workload(service)
            container = _container(workload, service)["name"]
            labels = workload["spec"]["selector"]["matchLabels"]
            for pod in filter(lambda pod: _has(pod, labels), self._all("Pod")):
                for status in dig(pod, "status", "containerStatuses") or ():
                    if status["name"] == container and "@sha256:" in status["imageID"]:
                        found[service] = status["imageID"].rpartition("@")[2]
        return found

    def login(self, registry: str) -> tuple[str, str]:
        """User and token of the imagePullSecret; empty when there is none."""
        for each in self._all("Secret"):
            auths = json.loads(_data(each).get(".dockerconfigjson", "{}")).get("auths", {})
            for server, login in auths.items():
                if registry in server:
                    user, _, token = base64.b64decode(login.get("auth", "")).decode().partition(":")
                    return login.get("username") or user, login.get("password") or token
        return "", ""

    def hosts(self) -> dict[str, str]:
        """Host → the service that it leads to."""
        found: dict[str, str] = {}
        services = {f"{_namespace(each)}/{name_of(each)}": each for each in self._all("Service")}
        for ingress in self._all("Ingress"):
            for rule in ingress["spec"].get("rules") or ():
                name = dig(rule, "http", "paths", 0, "backend", "service", "name")
                selector = dig(services, f"{_namespace(ingress)}/{name}", "spec", "selector")
                for service in ("api", "admin"):
                    if selector and _has(self.workload(service)["spec"]["template"], selector):
                        found[rule.get("host", "")] = service
                        break
                else:
                    self.left_out.append(f"the host {rule.get('host')}, which leads to {name}")
        return found

    # The variables

    def variables(self, defaults: Mapping[str, object]) -> tuple[dict[str, str], dict[str, str]]:
        """The plain variables, and the secrets. A value that equals its default is left out."""
        plain, secret = {}, {}
        found: dict[str, tuple[str, bool]] = {}
        for service in reversed(SERVICES):  # the last one, api, wins
            found |= self._read_by(service)
        for name, (value, from_secret) in sorted(found.items()):
            if name in MADE_BY_THE_PROGRAM or not value or defaults.get(name) == value:
                continue
            if why := _refused(name, value):
                self.left_out.append(f"{name}: it {why}")
            elif name in _SECRETS or (
                name not in _KNOWN and (from_secret or _LOOKS_SECRET.match(f"{name}={value}"))
            ):
                secret[name] = value
            else:
                plain[name] = value
        return plain, secret

    def variable(self, name: str) -> str:
        """As the worker reads it."""
        return self._read_by("worker").get(name, ("", False))[0]

    def _read_by(self, service: str) -> dict[str, tuple[str, bool]]:
        """Variable → its value, and whether a Secret has it. As for kubelet, the later one wins."""
        workload = self.workload(service)
        container, found = _container(workload, service), dict[str, tuple[str, bool]]()
        for source in container.get("envFrom") or ():
            data, from_secret = self._named(source, workload)
            prefix = source.get("prefix", "")
            found |= {prefix + name: (value, from_secret) for name, value in data.items()}
        for variable in container.get("env") or ():
            source = variable.get("valueFrom") or {}
            data, from_secret = self._named(source, workload)
            key = next((str(each.get("key")) for each in source.values()), "")
            value = data.get(key, "") if source else variable.get("value", "")
            found[variable["name"]] = (value, from_secret)
        files = self._files(workload, container)
        for name, (path, _) in list(found.items()):
            secret = next((each for each in _SECRETS if name.startswith(f"{each}_")), "")
            if secret and path in files:  # APNS_AUTH_KEY_PATH
                found[secret] = (files.pop(path), True)
                del found[name]
                self.left_out.append(f"{name}: the variable {secret} has the file's content now")
        self.left_out += [f"the file {path} of {service}" for path in files]
        return found

    def _files(self, workload: Object, container: Any) -> dict[str, str]:
        """Path → content of the files that are mounted from ConfigMaps and Secrets."""
        files = {}
        volumes = {each["name"]: each for each in _pod(workload).get("volumes") or ()}
        for mount in container.get("volumeMounts") or ():
            volume, path = volumes.get(mount["name"], {}), mount["mountPath"]
            for key, content in self._named(volume, workload)[0].items():
                files[path if "subPath" in mount else f"{path}/{key}"] = content
            if volume.keys() & {"persistentVolumeClaim", "hostPath", "nfs"}:
                self.left_out.append(f"the volume {path} of {name_of(workload)}")
        return files

    def _named(self, source: Mapping[str, Any], beside: Object) -> tuple[dict[str, str], bool]:
        """Content of the ConfigMap or Secret that `source` names, and whether it is a Secret."""
        for key, named in source.items():
            for kind in ("ConfigMap", "Secret"):
                if key.lower().startswith(kind.lower()):
                    name = named.get("name") or named.get("secretName")
                    for each in self._all(kind):
                        if (_namespace(each), name_of(each)) == (_namespace(beside), name):
                            return _data(each), kind == "Secret"
        return {}, False

    def others(self) -> list[str]:
        """Other workloads in the cluster."""
        ours = [self.workload(name) for name in (*SERVICES, REDIS)]
        there = [each for kind in _WORKLOADS for each in self._all(kind) if each not in ours]
        return [f"{each['kind']} {name_of(each)} in {_namespace(each)}" for each in there]


def _refused(name: str, value: str) -> str:
    """Why this program refuses an optional variable. The preview says it of a required one."""
    if name in _KNOWN and _KNOWN[name].required and not _KNOWN[name].default:
        return ""
    if name.startswith("DB_MAX_") and value.isdigit() and int(value) > _CONNECTIONS:
        return f"is {value}, and seven pods share the connections: {_CONNECTIONS} at most"
    check = application.secret_errors if name in _SECRETS else application.environment_errors
    return next((cause for place, cause, _ in check({name: value}) if place == (name,)), "")


def _data(thing: Object) -> dict[str, str]:
    data = thing.get("data") or {}
    if thing["kind"] == "ConfigMap":
        return dict(data)
    return {name: base64.b64decode(text).decode(errors="replace") for name, text in data.items()}


def _has(thing: Object, labels: Mapping[str, str]) -> bool:
    return labels.items() <= (dig(thing, "metadata", "labels") or {}).items()


def _pod(workload: Object) -> Any:
    return dig(workload, "spec", "template", "spec")


def _container(workload: Object, name: str) -> Any:
    containers = _pod(workload)["containers"]
    return next((each for each in containers if name in each["name"]), containers[0])


def _namespace(thing: Object) -> str:
    return str(dig(thing, "metadata", "namespace"))
