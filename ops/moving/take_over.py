"""`init --from`: the settings with which the new cluster runs what the old one runs."""

from __future__ import annotations

import json
import re
from base64 import b64decode
from collections.abc import Mapping
from typing import Any, Final

from honeydue.config import digests, stacks, variables
from honeydue.config.base import INHERITED
from honeydue.config.services import Build
from honeydue.config.variables import ENVIRONMENT, OF_REDIS, PUBLIC, SECRETS
from honeydue.errors import OpsError
from honeydue.k3s.cluster import Cluster
from honeydue.kubernetes.client import dig, name_of
from ops.moving.pods import Process, routes
from ops.moving.redis import Queue
from ops.pulumi.changes import SERVICES, applied, table_of
from ops.pulumi.stack import Stack
from ops.terminal import choose

_IMAGE: Final = re.compile(r"([^/]+)/(.+)/([^/:@]+)-api(?::([^@]+))?(?:@.*)?")
_PLAIN: Final = {each.name for each in ENVIRONMENT}
_MADE_BY_THE_PROGRAM: Final = (*OF_REDIS, "REDIS_DB", "PORT", "PGSSLROOTCERT")
_CONNECTIONS: Final = ("DB_MAX_OPEN_CONNS", "DB_MAX_IDLE_CONNS")
# The old cluster has another network, and its panel did not read this URL when it ran.
_STILL_CHECKED: Final = {"DB_HOST", "NEXT_PUBLIC_API_URL"}


class TakeOver:
    """`plain` and `secret`: settings by their path. `left_out`: lines for the operator."""

    def __init__(self, old: Cluster, stack: Stack) -> None:
        config = stack.config()
        zone = config["honeydue:dns"]["zone"]
        self._files: set[str] = set()
        self.plain: dict[str, Any] = {}
        self.secret: dict[str, str] = {}
        self.left_out: list[str] = []
        hosts = {host: to for host, to in routes(old).items() if f".{host}".endswith(f".{zone}")}
        dns = self._hosts(hosts, zone)
        api = Process(old, "Service", *hosts[dns["api"]])
        image = _IMAGE.fullmatch(api.container["image"])
        if not image:
            what = f"the image {api.container['image']} is not <registry>/<owner>/<name>-api"
            raise OpsError(what, "deploy the three images by such names, then run this again")
        registry, owner, self.name, tag = image.groups("")
        self.worker = _worker(old, api.namespace, f"{registry}/{owner}/{self.name}-worker")
        services = {
            "api": api,
            "worker": Process(old, "Deployment", api.namespace, self.worker),
            "admin": Process(old, "Service", *hosts[dns["admin"]]),
        }
        self._login(api, registry, owner)
        table = table_of(applied(config, self._rows), stack.name)
        usual = variables.complete({}, table, database=stacks.database(stack.name), zone=zone)
        self._variables(services, usual)
        release = tag[:7] if re.fullmatch("[0-9a-f]{7,40}", tag) else INHERITED
        arguments = variables.build_arguments(usual | self.plain["honeydue:environment"])
        known = {
            digests.key(row, Build(target=row, args=arguments, commit=release)): process.digest()
            for row, process in services.items()
        }
        self.plain |= {"honeydue:release": release, "honeydue:images": known}
        for row in ("api", "worker") if self._files else ():
            paths = {name: f"/secrets/{name}" for name in sorted(self._files)}
            self.plain[f"{SERVICES}.{row}.environment"] = paths
            self.plain[f"{SERVICES}.{row}.files"] = {paths[n]: {"secret": n} for n in paths}
        self._other_workloads(old, [each.pod for each in (*services.values(), Queue(api).redis)])

    def _hosts(self, hosts: Mapping[str, tuple[str, str]], zone: str) -> dict[str, str]:
        if len(hosts) < 2:
            what = f"the old cluster has no Ingress for an API and a panel in {zone}"
            raise OpsError(what, "compare honeydue:dns.zone with: kubectl get ingress -A")
        api = choose("Which host is the API?", hosts, f"api.{zone}")
        admin = choose("Which host is the admin panel?", hosts.keys() - {api}, f"admin.{zone}")
        same = [host for host in hosts if host != api and hosts[host] == hosts[api]]
        dns = {"api": api, "admin": admin, "landing": min(same, key=len, default=f"landing.{zone}")}
        self._rows = {
            f"{SERVICES}.api.hosts": [api, dns["landing"]],
            f"{SERVICES}.admin.hosts": [admin],
        }
        self.plain |= self._rows
        self.left_out += [f"the host {host}" for host in hosts if host not in dns.values()]
        return dns

    def _login(self, api: Process, registry: str, owner: str) -> None:
        auth = "docker:registryAuth[0]"
        self.plain |= {f"{auth}.address": registry, "honeydue:registry.namespace": owner}
        for named in api.pod["spec"].get("imagePullSecrets") or ():
            found = api.cluster.find("Secret", named["name"], api.namespace)
            text = b64decode(dig(found, "data", ".dockerconfigjson") or "")
            for server, login in json.loads(text or "{}").get("auths", {}).items():
                if registry in server:
                    user, _, token = b64decode(login.get("auth", "")).decode().partition(":")
                    self.plain[f"{auth}.username"] = login.get("username") or user
                    self.secret[f"{auth}.password"] = login.get("password") or token
                    self.secret["honeydue:registry.token"] = self.secret[f"{auth}.password"]

    def _variables(self, services: Mapping[str, Process], usual: Mapping[str, object]) -> None:
        values: dict[str, str] = {}
        for service, process in services.items():
            for name, value in self._with_files(process).items():
                unread = service == "admin" and not name.startswith(PUBLIC)
                if name in _MADE_BY_THE_PROGRAM or (service == "admin" and name in values):
                    continue
                if name in _CONNECTIONS and int(value) > int(str(usual[_CONNECTIONS[0]])):
                    self.left_out.append(f"{name}={value}: more pods share the database here")
                elif unread or not name.isidentifier() or values.setdefault(name, value) != value:
                    self.left_out.append(f"{service}'s own value of {name}")
        plain = self.plain["honeydue:environment"] = {}
        for name, value in sorted(values.items()):
            if name not in _PLAIN and not name.startswith(PUBLIC):
                self.secret[f"honeydue:secrets.{name}"] = value
            elif value != usual.get(name):
                plain[name] = value
        names = {*values, *_PLAIN, *(each.name for each in SECRETS)} - _STILL_CHECKED
        names -= {"POSTGRES_USER", "POSTGRES_PASSWORD"} - values.keys()  # the backups need them
        prints = (variables.fingerprint(name, values.get(name)) for name in sorted(names))
        self.secret["honeydue:inherited"] = " ".join(prints)

    def _with_files(self, process: Process) -> dict[str, str]:
        """Its variables. One that names a mounted text file gets the file's content."""
        values = process.variables()
        for mount in process.container.get("volumeMounts") or ():
            folder = mount["mountPath"]
            files = {
                name: done.stdout.decode()
                for name, path in values.items()
                if path.startswith(folder) and not (done := process.run("cat", path)).returncode
                if done.stdout.isascii()
            }
            values |= files
            self._files.update(files)
            if not files and not folder.startswith(("/tmp", "/var/run/secrets/kubernetes.io")):
                self.left_out.append(f"the files in {folder}")
        return values

    def _other_workloads(self, old: Cluster, pods: list[Any]) -> None:
        ours = {(pod["metadata"]["namespace"], name_of(pod).rsplit("-", 2)[0]) for pod in pods}
        found = old.get("Deployment", "StatefulSet", "DaemonSet", "CronJob", namespace="")
        for kind, workloads in found.items():
            for each in workloads:
                namespace, name = each["metadata"]["namespace"], name_of(each)
                if not namespace.startswith("kube-") and (namespace, name) not in ours:
                    self.left_out.append(f"{kind} {name} in {namespace}")


def _worker(old: Cluster, namespace: str, image: str) -> str:
    """No request leads to the worker. It runs beside api, with the worker's image."""
    deployments = old.all("Deployment", namespace)
    found = [name_of(each) for each in deployments if image in json.dumps(each["spec"])]
    if not found:
        what = f"no Deployment in {namespace} runs {image}"
        raise OpsError(what, "deploy the worker by that image, then run this again")
    return choose("Which Deployment is production's worker?", found)
