"""The public URLs, asked as a user asks them: DNS, Cloudflare, Traefik, the pod.

In a rehearsal nobody's DNS knows the names. HONEYDUE_EDGE="127.0.0.1:8443,<CA file>" says where to
connect instead and who signed the certificate, as `curl --connect-to --cacert` does.
"""

from __future__ import annotations

import os
import socket
import ssl
import time
from collections.abc import Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from typing import Final

import httpx

from honeydue import health
from honeydue.clients.https import HEADERS, stopped_by_cloudflare, trusted_cas
from honeydue.clients.waiting import waiting_for

TIMEOUT_SECONDS: Final = 30.0
"""How long DNS, Cloudflare and Traefik may lag behind a rollout."""
_PAUSE: Final = 3.0
RESPONSE_SECONDS: Final = 10


@dataclass(frozen=True)
class UrlCheck:
    """A URL of a row. `expected`: the statuses that its middlewares are meant to cause."""

    service_name: str
    url: str
    expected: Collection[int] = ()
    needs_a_password: bool = False


@dataclass(frozen=True)
class UrlResult:
    """The result of one GET. `error`: why it counts as an error, or ""."""

    service_name: str
    url: str
    status: int  # 0 without an answer
    seconds: float
    error: str = ""
    blocked: str = ""
    """Why Cloudflare has stopped this request. That says nothing about production."""
    by_middleware: bool = False  # then its status is meant
    connected: bool = True  # False when this machine reaches nobody at that host

    @property
    def by_application(self) -> bool:
        """False for an error on the way. 524 is Cloudflare's word for a pod that hangs."""
        return self.connected and (self.status < 520 or self.status == 524)


@waiting_for("the public URLs")
def check(checks: Sequence[UrlCheck], *, timeout: float = 0) -> list[UrlResult]:
    """Ask all at once. One that fails is asked again, for at most `timeout` seconds."""
    limit = time.monotonic() + timeout

    def ask_until_well(one: UrlCheck) -> UrlResult:
        while (answer := _ask(one)).error and time.monotonic() < limit:
            time.sleep(_PAUSE)
        return answer

    with ThreadPoolExecutor(len(checks) or 1) as pool:
        return sorted(pool.map(ask_until_well, checks), key=lambda answer: answer.service_name)


def client() -> httpx.Client:
    """Follows redirects, and connects by IPv4."""
    return httpx.Client(
        transport=_Transport(), headers=HEADERS, timeout=RESPONSE_SECONDS, follow_redirects=True
    )


def _ask(one: UrlCheck) -> UrlResult:
    began = time.monotonic()
    responses: list[httpx.Response] = []
    try:
        with client() as user:
            user.event_hooks["response"].append(responses.append)
            response = user.get(one.url)
    except httpx.HTTPError as error:
        is_unreachable = isinstance(error, httpx.ConnectError | httpx.ConnectTimeout)
        connected = bool(responses) or not is_unreachable
        cause = _cause(error, is_redirected=bool(responses))
        return UrlResult(
            one.service_name, one.url, 0, time.monotonic() - began, cause, connected=connected
        )
    answer = UrlResult(one.service_name, one.url, response.status_code, time.monotonic() - began)
    first = responses[0].status_code
    if blocked := stopped_by_cloudflare(response):
        return replace(answer, blocked=blocked)
    failure = health.url_failure(first, answer.status, one.expected, one.needs_a_password)
    if failure or response.is_success:
        return replace(answer, error=failure)
    return replace(answer, status=first, by_middleware=True)


def _cause(error: httpx.HTTPError, *, is_redirected: bool) -> str:
    if isinstance(error, httpx.TooManyRedirects):
        return "its redirects go in a loop"
    if isinstance(error, httpx.ReadTimeout):
        return f"it hangs: no answer came within {RESPONSE_SECONDS} seconds"
    cause = str(error) or "no answer"
    return f"it leads to {error.request.url.host}: {cause}" if is_redirected else cause


class _Transport(httpx.HTTPTransport):
    """Asks by IPv4, because Cloudflare Access knows this machine by that address."""

    def __init__(self) -> None:
        self._edge, _, authority = os.environ.get("HONEYDUE_EDGE", "").partition(",")
        trust = ssl.create_default_context(cafile=authority) if authority else trusted_cas()
        super().__init__(verify=trust, local_address="0.0.0.0")

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        if self._edge:
            return self._send_to(request.url.copy_with(netloc=self._edge.encode()), request)
        if _is_unknown_to_the_resolver(request.url.host):
            from honeydue.clients import name_servers  # noqa: PLC0415 - slow to import

            if address := name_servers.authoritative_address(request.url.host):
                return self._send_to(request.url.copy_with(host=address), request)
        return super().handle_request(request)

    def _send_to(self, url: httpx.URL, request: httpx.Request) -> httpx.Response:
        """Connect to another address, and still verify the certificate of the request's host."""
        options = {**request.extensions, "sni_hostname": request.url.host}
        redirected = httpx.Request("GET", url, headers=request.headers, extensions=options)
        return super().handle_request(redirected)


def _is_unknown_to_the_resolver(host: str) -> bool:
    try:
        socket.getaddrinfo(host, None, socket.AF_INET)
    except socket.gaierror as error:
        return error.errno in (socket.EAI_NONAME, socket.EAI_NODATA)
    return False
