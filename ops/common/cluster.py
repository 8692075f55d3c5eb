"""The cluster, by `kubectl` with the program's own kubeconfig. Whichever node answers is asked.

with Cluster.open(stack) as cluster:
    pods = cluster.get("pods")["Pod"]
"""

from __future__ import annotations

import base64
import json
import re
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import yaml

from honeydue.errors import NoAnswerError, OpsError
from honeydue.programs import environment, install
from ops.common.stack import Stack

NAMESPACE: Final = "honeydue"
Object = Any  # a Kubernetes object as JSON

_SILENT: Final = re.compile(
    r"Unable to connect|refused|connection reset|timed? ?out|no route|deadline|EOF|"
    r"ServiceUnavailable|InternalError|leader changed|\(Timeout\)"
)


def kubeconfig(stack: Stack) -> str:
    found = stack.outputs().get("adminKubeconfig")
    if not found:
        raise OpsError(f"the state of {stack.name} has no cluster", "python -m ops status")
    return str(found)


_CREDENTIAL: Final = "KUBECTL_CREDENTIAL"
_EXEC: Final = {
    "apiVersion": "client.authentication.k8s.io/v1",
    "interactiveMode": "Never",
    "command": "sh",
    "args": ["-c", f'printf %s "${_CREDENTIAL}"'],
}
"""Lets `kubectl` read the key from its environment (kubernetes.io/docs/reference/
access-authn-authz/authentication, client-go credential plugins)."""


class Cluster:
    def __init__(self, text: str, file: Path, nodes: Collection[str] = ()) -> None:
        """`text`: a kubeconfig. `file` gets it without its key, because a killed verb leaves it."""
        config = yaml.safe_load(text)
        (user,) = config["users"]
        certificate, key = (
            base64.b64decode(user["user"][f"client-{each}-data"]).decode()
            for each in ("certificate", "key")
        )
        credential = {
            "apiVersion": _EXEC["apiVersion"],
            "kind": "ExecCredential",
            "status": {"clientCertificateData": certificate, "clientKeyData": key},
        }
        self._secret = {_CREDENTIAL: json.dumps(credential)}
        self._kubectl = ["kubectl", "--kubeconfig", str(file)]
        file.write_text(json.dumps({**config, "users": [{**user, "user": {"exec": _EXEC}}]}))
        servers = {each["name"]: each["cluster"]["server"] for each in config["clusters"]}
        self.servers = {
            each["name"]: servers[each["context"]["cluster"]] for each in config["contexts"]
        }
        """Manager → address of its API server: the kubeconfig has one context for each."""
        self.workers = [name for name in nodes if name not in self.servers]
        self._order = sorted(self.servers, key=lambda node: node != config["current-context"])

    @staticmethod
    @contextmanager
    def open(stack: Stack) -> Iterator[Cluster]:
        with tempfile.NamedTemporaryFile(prefix="honeydue-") as file:
            yield Cluster(kubeconfig(stack), Path(file.name), stack.outputs().get("nodes") or ())

    def get(self, *kinds: str, everywhere: bool = False) -> dict[str, list[Object]]:
        """`kubectl get`, by each object's kind: `get("pods")["Pod"]`. `everywhere`: of all
        namespaces, not of honeydue alone."""
        where = ("--all-namespaces",) if everywhere else ()
        found: dict[str, list[Object]] = defaultdict(list)
        for each in json.loads(self.kubectl("get", ",".join(kinds), *where, "-o", "json"))["items"]:
            found[each["kind"]].append(each)
        return found

    def find(self, kind: str, *name: str) -> Object:
        """One object, or None. `name` may contain its namespace."""
        found = self.kubectl("get", kind, *name, "--ignore-not-found", "--output=json")
        return json.loads(found or "null")

    def kubectl(self, *arguments: str) -> str:
        """Runs `kubectl` with each node until one answers, and returns its output."""
        silent = []
        for node in list(self._order):
            done = self._run(*self._at(node), "--request-timeout=5s", *arguments)
            if done.returncode == 0:
                # The next call, of any thread, begins with the node that has answered.
                self._order = sorted(self._order, key=lambda each: each != node)
                return done.stdout
            said = done.stderr.strip().splitlines()[-1:] or [f"exit code {done.returncode}"]
            if not _SILENT.search(done.stderr):
                raise OpsError(f"kubectl {arguments[0]}: {said[0]}", "python -m ops status")
            silent.append(f"{node}: {said[0]}")
        raise NoAnswerError(f"no API server answers ({silent[0]})", "python -m ops status")

    def raw(self, path: str, node: str = "") -> str:
        """The answer of an API server: that of `node` if it is a manager. "" without an answer."""
        at = self._at(node if node in self.servers else self._order[0])
        done = self._run(*at, "--request-timeout=5s", "get", "--raw", path)
        return done.stdout if done.returncode == 0 else ""

    def health(self, node: str) -> str:
        """The fault of the API server of `node`; "" when it is ready."""
        done = self._run(*self._at(node), "--request-timeout=5s", "get", "--raw", "/readyz?verbose")
        if done.returncode == 0:
            return ""
        failed = re.findall(r"^\[-\](\S+)", done.stdout + done.stderr, re.MULTILINE)
        said = done.stderr.strip().splitlines()[-1:] or ["no answer"]
        return f"not ready: {', '.join(failed)}" if failed else said[0]

    def start(self, *arguments: str, **options: Any) -> subprocess.Popen[str]:
        """A `kubectl` that may take long. `options`: Popen's."""
        self.kubectl("get", "--raw", "/livez")  # finds a node that answers
        return self._start(*self._at(self._order[0]), *arguments, **options)

    def execute(self, *arguments: str, typed: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        """`kubectl exec`. Secrets belong into `typed`, which no list of processes shows."""
        command = [*self._kubectl, *self._at(self._order[0]), "exec", "--stdin", *arguments]
        variables = environment("kubectl", **self._secret)
        return subprocess.run(command, env=variables, input=typed, capture_output=True, check=False)

    def _at(self, node: str) -> tuple[str, ...]:
        return ("--context", node, "--namespace", NAMESPACE)

    def _run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        piped = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "errors": "replace"}
        with self._start(*arguments, **piped) as child:
            out, err = child.communicate()
        return subprocess.CompletedProcess(arguments, child.returncode, out, err)

    def _start(self, *arguments: str, **options: Any) -> subprocess.Popen[str]:
        try:
            return subprocess.Popen(
                [*self._kubectl, *arguments],
                env=environment("kubectl", **self._secret),
                text=True,
                **options,
            )
        except FileNotFoundError:
            raise OpsError("the program `kubectl` is not on the PATH", install("kubectl")) from None


def dig(value: Any, *keys: str | int) -> Any:
    """`value[a][b]…`, or None where there is no such thing."""
    for key in keys:
        try:
            value = value[key]
        except (LookupError, TypeError):
            return None
    return value


def name_of(thing: Object) -> str:
    return str(dig(thing, "metadata", "name"))


def is_true(thing: Object, kind: str) -> bool:
    """Whether its condition of that type (`Ready`, `EtcdIsVoter`) is true."""
    return bool(condition(thing, kind).get("status") == "True")


def condition(thing: Object, kind: str) -> Any:
    """The entry of `status.conditions` of that type; {} when there is none."""
    found = dig(thing, "status", "conditions") or ()
    return next((each for each in found if each.get("type") == kind), {})
