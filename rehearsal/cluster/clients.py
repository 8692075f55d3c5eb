"""HTTPS clients for the Kubernetes API server and etcd's JSON gateway.

Plain JSON instead of the official package: its typed models drop fields that they do not know, and
its kubeconfig loader writes keys to /tmp.
"""

import base64
import contextlib
import json
import socket
import ssl
import tempfile
import urllib.parse
from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any, Final, Self

import httpx
import yaml

from rehearsal.cluster.certificates import Pair

APPLY: Final = "application/apply-patch+yaml"
"""The content type for server-side apply. It also accepts JSON, which is a subset of YAML."""
WATCH_SECONDS: Final = 240


class Unreachable(Exception):  # noqa: N818 - describes the peer's state
    """The connection failed, or the peer's certificate is not trusted."""


class Refused(Exception):  # noqa: N818 - represents an HTTP response
    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


@dataclass(frozen=True)
class Https:
    """A JSON client with mutual TLS. It reconnects for each call, because peers often restart."""

    host: str
    port: int
    context: ssl.SSLContext
    seconds: float = 5.0

    def call(
        self,
        method: str,
        path: str,
        body: Any = None,
        content_type: str = "application/json",
    ) -> Any:
        """Send a request and return its JSON or text response. Raises Unreachable or Refused."""
        payload = None if body is None else json.dumps(body).encode()
        headers = {"Content-Type": content_type}
        try:
            with self.connect() as client:
                response = client.request(method, path, content=payload, headers=headers)
        except (OSError, httpx.HTTPError) as error:
            raise Unreachable(f"{self.host}:{self.port}: {error}") from None
        try:
            content: Any = response.json()
        except ValueError:
            content = response.text
        if response.is_error:
            message = content.get("message") if isinstance(content, dict) else str(content)[:500]
            raise Refused(response.status_code, str(message))
        return content

    def connect(self) -> httpx.Client:
        url = f"https://{self.host}:{self.port}"
        return httpx.Client(
            base_url=url, verify=self.context, timeout=self.seconds, trust_env=False
        )


def tls_context(ca: Pair, client: Pair) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=str(ca.crt))
    # Python 3.13 requires key identifiers in a CA. OpenSSL and Go, which nodes use, do not.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.load_cert_chain(client.crt, client.key)
    return context


class Api(Https):
    """A Kubernetes API client."""

    @classmethod
    def of(cls, kubeconfig: str) -> Self:
        """Create a client for the current context of `kubeconfig` (YAML text).

        Raises ValueError if the kubeconfig is unusable. The message never includes its content.
        """
        try:
            config = yaml.safe_load(kubeconfig)
            context = _named(config["contexts"], config["current-context"])["context"]
            cluster = _named(config["clusters"], context["cluster"])["cluster"]
            user = _named(config["users"], context["user"])["user"]
            tls = ssl.create_default_context(
                cadata=base64.b64decode(cluster["certificate-authority-data"]).decode()
            )
            tls.verify_flags &= ~ssl.VERIFY_X509_STRICT  # as in `tls_context`
            # OpenSSL reads keys only from files, so use an anonymous one.
            with tempfile.TemporaryFile() as file:
                for part in ("client-certificate-data", "client-key-data"):
                    file.write(base64.b64decode(user[part]) + b"\n")
                file.flush()
                tls.load_cert_chain(f"/proc/self/fd/{file.fileno()}")
            server = urllib.parse.urlsplit(cluster["server"])
            # On a small machine an API server that just started may need more than ten seconds.
            return cls(str(server.hostname), server.port or 443, tls, seconds=60)
        except (LookupError, StopIteration, TypeError, ValueError, yaml.YAMLError):
            raise ValueError(
                "the kubeconfig needs a current context with embedded certificates and key"
            ) from None

    def ready(self) -> bool:
        try:
            return bool(self.call("GET", "/readyz") == "ok")
        except (Unreachable, Refused):
            return False

    def get(self, path: str) -> dict[str, Any] | None:
        return self._unless(404, "GET", path)

    def delete(self, path: str) -> None:
        self._unless(404, "DELETE", path)

    def create(self, path: str, body: dict[str, Any]) -> bool:
        """Create the Kubernetes object. Return False if it already exists."""
        return self._unless(409, "POST", path, body) is not None

    def _unless(self, status: int, *request: Any) -> dict[str, Any] | None:
        """Return the response, or None if the request fails with this status."""
        try:
            response: dict[str, Any] = self.call(*request)
            return response
        except Refused as refusal:
            if refusal.status != status:
                raise
            return None

    def patch(self, path: str, body: dict[str, Any]) -> None:
        """Apply a strategic merge patch.

        Lists such as a Node's `status.conditions` are merged by each entry's `type`, not replaced.
        """
        self.call("PATCH", path, body, "application/strategic-merge-patch+json")

    def apply(self, path: str, body: dict[str, Any]) -> None:
        """Server-side apply the object as the field manager `k3s`. Fail on a field conflict."""
        self.call("PATCH", f"{path}?fieldManager=k3s&force=false", body, APPLY)


def now(form: str = "%Y-%m-%dT%H:%M:%SZ") -> str:
    """Return the current time as a Kubernetes timestamp."""
    return datetime.now(UTC).strftime(form)


def _named(entries: list[dict[str, Any]], name: str) -> dict[str, Any]:
    return next(entry for entry in entries if entry["name"] == name)


class Watch:
    """A Kubernetes watch that yields the events at an API path after resourceVersion `version`.

    Iteration ends when the API server closes the watch, which happens within minutes.
    """

    def __init__(self, api: Api, path: str, version: str) -> None:
        self._client = api.connect()
        query = f"watch=true&resourceVersion={version}&timeoutSeconds={WATCH_SECONDS}"
        url = f"{path}{'&' if '?' in path else '?'}{query}"
        request = self._client.build_request("GET", url, timeout=WATCH_SECONDS + 30)
        self._response = self._client.send(request, stream=True)
        self._socket = self._response.extensions["network_stream"].get_extra_info("socket")

    def __iter__(self) -> Iterator[dict[str, Any]]:
        with contextlib.closing(self._client):
            if self._response.is_error:
                raise Refused(self._response.status_code, self._response.reason_phrase)
            for line in self._response.iter_lines():
                event = json.loads(line)
                if event["type"] == "ERROR":  # the version is too old: list again
                    return
                yield event

    def stop(self) -> None:
        """Interrupt the watch from another thread."""
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)


class Etcd(Https):
    """A client for an etcd member's gRPC JSON gateway, which sends 64-bit numbers as strings."""

    def role(self) -> str:
        """Return `voter` or `learner`, or "" if the member is down or has no leader.

        The timeout is short, because a starting member accepts connections without responding.
        """
        quick = replace(self, seconds=2.0)
        try:
            quick.call("GET", "/health")
            quick.members()
            return "voter"
        except Refused as refusal:
            return "learner" if "for learner" in str(refusal) else ""
        except Unreachable:
            return ""

    def members(self) -> list[dict[str, Any]]:
        """List the etcd members. Each has an ID and peerURLs, and a name once it has started."""
        # linearizable=false: a member without quorum still responds.
        response = self.call("POST", "/v3/cluster/member/list", {"linearizable": False})
        return list(response["members"])
