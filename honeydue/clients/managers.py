"""The connections to the API servers: a transport that asks one manager after the other."""

from __future__ import annotations

import json
import os
import re
import ssl
from base64 import b64decode
from collections.abc import Mapping

import httpx2

from honeydue import commands
from honeydue.clients.waiting import waiting_for
from honeydue.errors import UnreachableError


class Failover(httpx2.BaseTransport):
    """Sends each request to the first manager that can answer it. Raises UnreachableError."""

    def __init__(self, servers: Mapping[str, str], transport: httpx2.BaseTransport) -> None:
        self._servers = servers
        self._transport = transport
        self.current_manager = next(iter(servers))
        """The manager that has answered last, and is asked first."""

    @waiting_for("the cluster")
    def handle_request(self, request: httpx2.Request) -> httpx2.Response:
        problems = []
        for name in sorted(self._servers, key=lambda manager: manager != self.current_manager):
            try:
                response = self._transport.handle_request(_to(self._servers[name], request))
                response.read()
            except httpx2.TransportError as error:
                problems.append(f"{name}: {cause_of(error)}")
                continue
            if _is_usable(request, response):
                self.current_manager = name
                return response
            problems.append(f"{name}: {response.status_code} {message_in(response.text)}".rstrip())
        raise UnreachableError(
            f"no API server answers ({'; '.join(problems)})", commands.ops("status")
        )

    def prefer_another(self) -> None:
        """Ask another manager first from now on."""
        names = [*self._servers]
        self.current_manager = names[names.index(self.current_manager) - 1]


def _to(server: str, request: httpx2.Request) -> httpx2.Request:
    url = httpx2.URL(server).copy_with(raw_path=request.url.raw_path)
    headers = {name: value for name, value in request.headers.items() if name != "host"}
    return httpx2.Request(
        request.method, url, headers=headers, content=request.content, extensions=request.extensions
    )


def _is_usable(request: httpx2.Request, response: httpx2.Response) -> bool:
    """A manager without etcd answers 429. To an eviction, 429 is the budget's "not now"."""
    if response.status_code == 429:
        return request.url.path.endswith("/eviction")
    return not response.is_server_error


def message_in(body: str) -> str:
    """Return the message of an API server's error, or "" if the body has none.

    It is one line: a webhook may write it, and it must not add a `fix:` line.
    """
    try:
        return " ".join(str(json.loads(body)["message"]).split())
    except (ValueError, LookupError, TypeError):
        return ""


def cause_of(error: httpx2.TransportError) -> str:
    """Say in a few words why a manager has not answered."""
    if isinstance(error, httpx2.TimeoutException):
        return "no answer"
    if "CERTIFICATE_VERIFY_FAILED" in str(error):
        return "its certificate is another cluster's"
    return re.sub(r"^\[Errno \d+\] ", "", str(error))


def tls_context(cluster: Mapping[str, str], user: Mapping[str, str]) -> ssl.SSLContext:
    """Make the TLS context for these entries of a kubeconfig.

    That of lightkube writes the key into a file, and since Python 3.13 it refuses some of K3s's
    certificates.
    """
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
