"""The public URLs, asked as a user asks them: DNS, Cloudflare, Traefik, the pod.

In a rehearsal nobody's DNS knows the names. HONEYDUE_EDGE="127.0.0.1:8443,<CA file>" says where to
connect instead and who signed the certificate, as `curl --connect-to --cacert` does.
"""

from __future__ import annotations

import os
import ssl
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from typing import Any, Final

import httpx

from honeydue.clients.https import HEADERS, stopped_by_cloudflare, trusted_authorities

Statuses = Mapping[str, Sequence[int]]

TIMEOUT_SECONDS: Final = (
    30.0  # seconds for which DNS, Cloudflare and Traefik may lag behind a rollout
)
_PAUSE: Final = 3.0

_ERRORS: Final[Mapping[int, str]] = {
    404: "no Ingress has this name, or the path has changed",
    502: "Traefik gets no answer from the pod",
    503: "no pod is ready, or the pod says that it is not",
    # Cloudflare's own (developers.cloudflare.com/support/troubleshooting)
    520: "Cloudflare gets an empty answer from the nodes",
    521: "the nodes refuse Cloudflare's connection",
    522: "Cloudflare reaches no node",
    523: "Cloudflare has no route to the addresses in DNS",
    525: "Cloudflare and Traefik do not agree on TLS",
    526: "Cloudflare does not accept the nodes' certificate",
    530: "Cloudflare has no DNS record for this host",
}


@dataclass(frozen=True)
class UrlAnswer:
    """The result of one GET. `wrong`: why it counts as an error, or ""."""

    row: str
    url: str
    status: int  # 0 without an answer
    seconds: float
    wrong: str = ""
    blocked: str = ""
    """Why Cloudflare has stopped this request. That says nothing about production."""
    by_middleware: bool = False  # then its status is meant

    @property
    def by_application(self) -> bool:
        """False for an error on the way. 524 is Cloudflare's word for a pod that hangs."""
        return 0 < self.status < 520 or self.status == 524


def check(
    urls: Mapping[str, Sequence[str]], expected: Statuses | None = None, *, timeout: float = 0
) -> list[UrlAnswer]:
    """Asks each URL of the stack's output `urls`, all at once, for at most `timeout` seconds.
    `expected`: its output `expectedStatuses`."""

    def one(row: str, url: str) -> UrlAnswer:
        limit, meant = time.monotonic() + timeout, (expected or {}).get(url, ())
        while (answer := _ask(row, url, meant)).wrong and time.monotonic() < limit:
            time.sleep(_PAUSE)
        return answer

    lists = by_row(urls)
    with ThreadPoolExecutor(max(sum(map(len, lists.values())), 1)) as pool:
        answers = [pool.submit(one, row, url) for row in lists for url in lists[row]]
        return sorted((answer.result() for answer in answers), key=lambda answer: answer.row)


def check_outputs(outputs: Mapping[str, Any], *, timeout: float = 0) -> list[UrlAnswer]:
    """As `check`, with the stack's outputs. `timeout`: seconds."""
    return check(outputs["urls"], outputs.get("expectedStatuses"), timeout=timeout)


def by_row(urls: Mapping[str, Sequence[str]]) -> dict[str, Sequence[str]]:
    """The state of version 1.0 has one URL in place of each list."""
    return {row: [own] if isinstance(own, str) else own for row, own in urls.items()}


def client() -> httpx.Client:
    """Follows redirects, and connects by IPv4."""
    return httpx.Client(transport=_Transport(), headers=HEADERS, timeout=10, follow_redirects=True)


def _ask(row: str, url: str, meant: Sequence[int]) -> UrlAnswer:
    began = time.monotonic()
    try:
        with client() as user:
            response = user.get(url)
    except httpx.HTTPError as error:
        return UrlAnswer(row, url, 0, time.monotonic() - began, str(error) or "no answer")
    answer = UrlAnswer(row, url, response.status_code, time.monotonic() - began)
    if blocked := stopped_by_cloudflare(response):
        return replace(answer, blocked=blocked)
    if response.is_success:
        return answer
    if (first := [*response.history, response][0].status_code) in meant:
        return replace(answer, status=first, by_middleware=True)
    wrong = _ERRORS.get(answer.status, "the application answers with an error")
    return replace(answer, wrong=f"{answer.status}: {wrong}")


class _Transport(httpx.HTTPTransport):
    """Asks by IPv4, because Cloudflare Access knows this machine by that address."""

    def __init__(self) -> None:
        self._edge, _, authority = os.environ.get("HONEYDUE_EDGE", "").partition(",")
        trust = ssl.create_default_context(cafile=authority) if authority else trusted_authorities()
        super().__init__(verify=trust, local_address="0.0.0.0")

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        if self._edge:
            url = request.url.copy_with(netloc=self._edge.encode())
            options = {**request.extensions, "sni_hostname": request.url.host}
            request = httpx.Request("GET", url, headers=request.headers, extensions=options)
        return super().handle_request(request)
