"""The fake Cloudflare proxy, which forwards requests to the origins in the zone's DNS records.

Status codes follow developers.cloudflare.com ("Cloudflare 5xx errors" and "1xxx errors"). Error
bodies match those for non-browser clients, and `X-Rehearsal` gives the cause. Messages are fully
buffered, without streaming, WebSockets, caching or compression.
"""

from __future__ import annotations

import itertools
import ssl
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

import httpcore
from werkzeug.wrappers import Request, Response

from rehearsal.cluster.certificates import Pair

if TYPE_CHECKING:
    from collections.abc import Iterable

    from _typeshed.wsgi import StartResponse, WSGIEnvironment

State = Mapping[str, Any]
KEPT_SECONDS: Final = 60.0  # Cloudflare: 900
CONNECT_SECONDS: Final = 19.0
RESPONSE_SECONDS: Final = 100.0
FAILOVER: Final = (521, 522, 523)
"""Statuses that trigger one retry on another origin ("zero-downtime failover").

Cloudflare's docs disagree about the Free plan: the DNS page promises failover for every proxied
name, and an older page only for Pro and above.
"""
HOP_BY_HOP: Final = (
    *("connection", "keep-alive", "transfer-encoding", "upgrade", "te", "trailer"),
    *("date", "server"),
)


class ErrorPage(Exception):  # noqa: N818 - represents an HTTP response
    """A Cloudflare error page. `code` is its 1xxx error code, if any."""

    def __init__(self, status: int, why: object, code: int | None = None) -> None:
        super().__init__(str(why))
        self.status = status
        self.code = code or status


@dataclass(frozen=True)
class Site:
    """The settings with which the fake Cloudflare proxy connects to one host name's origins.

    `ca_bundle` holds the CAs (PEM) trusted for the origin. `sends_client_cert` is whether
    Authenticated Origin Pulls (mTLS) is enabled.
    """

    origins: tuple[str, ...]
    ssl: str
    ca_bundle: str
    sends_client_cert: bool


def _dns_records(state: State, host: str) -> list[Any]:
    """Return the host's DNS records, falling back to the matching wildcard."""
    for name in (host, f"*.{host.partition('.')[2]}"):
        if records := [record for record in state["records"].values() if record["name"] == name]:
            return records
    return []


def find(state: State, host: str) -> Site:
    """Look up the host's proxy settings in the fake Cloudflare's state.

    Raises ErrorPage if the host has no proxied DNS record or no IPv4 origin.
    """
    records = _dns_records(state, host)
    if not records:
        raise ErrorPage(530, f"{host} has no record", code=1016)
    # One proxied record is enough: the vendor then proxies them all ("Round-robin DNS").
    if not any(record["proxied"] for record in records):
        raise ErrorPage(530, f"{host} is not proxied: DNS bypasses Cloudflare", code=1016)
    if records[0]["type"] == "CNAME":
        records = _dns_records(state, records[0]["content"])
    # The servers' IPv6 addresses are in the documentation range and are unreachable.
    origins = tuple(sorted(r["content"] for r in records if r["type"] == "A"))
    if not origins:
        raise ErrorPage(523, f"{host} has no A record, and IPv6 is not simulated")
    (settings,) = state["settings"].values()  # the account has one zone
    return Site(
        origins=origins,
        ssl=settings.get("ssl", {}).get("value", "full"),
        ca_bundle="".join(a["certificate"] for a in state["authorities"].values()),
        sends_client_cert=settings.get("tls_client_auth", {}).get("value") == "on",
    )


class CloudflareProxy:
    """A fake of Cloudflare's reverse proxy, as a WSGI application that is served over HTTPS.

    `reach` translates an origin server's public IP and port to the local ones that simulate them.
    The proxy connects from the IP `source`, and `pair` is its TLS client certificate and key.
    """

    def __init__(
        self,
        look: Callable[[], State],
        reach: Callable[[str, int], tuple[str, int]],
        source: str,
        pair: Pair,
    ) -> None:
        self._look = look
        self._reach = reach
        self._source = source
        self._pair = pair
        self._turns = itertools.count()
        # Use one pool per TLS host, so that each host's certificate is verified.
        self._pool = lru_cache(maxsize=None)(self._new_pool)

    def __call__(self, environ: WSGIEnvironment, start: StartResponse) -> Iterable[bytes]:
        try:
            response = self._forward_with_failover(Request(environ))
        except ErrorPage as failure:
            response = Response(f"error code: {failure.code}\n", failure.status)
            response.headers["X-Rehearsal"] = str(failure)
        return response(environ, start)

    def _forward_with_failover(self, request: Request) -> Response:
        host = request.host.partition(":")[0].lower()
        if request.user_agent.string.startswith("Python-urllib"):
            raise ErrorPage(403, "Browser Integrity Check", code=1010)
        site = find(self._look(), host)
        turn = next(self._turns)
        first, second = (site.origins[n % len(site.origins)] for n in (turn, turn + 1))
        try:
            return self._forward(first, site, host, request)
        except ErrorPage as failure:
            if failure.status not in FAILOVER:
                raise
            return self._forward(second, site, host, request)

    def _forward(self, address: str, site: Site, host: str, request: Request) -> Response:
        client = request.remote_addr or ""
        before = request.headers.get("X-Forwarded-For")
        headers = {k: v for k, v in request.headers.items() if k.lower() not in HOP_BY_HOP} | {
            "X-Forwarded-For": f"{before}, {client}" if before else client,
            "X-Forwarded-Proto": "https",
            "CF-Connecting-IP": client,
        }
        secure = site.ssl in ("full", "strict")  # Other modes use HTTP on port 80.
        pool = (
            self._pool(host, site.ssl, site.ca_bundle, site.sends_client_cert)
            if secure
            else self._pool()
        )
        at = self._reach(address, 443 if secure else 80)
        waits = {"connect": CONNECT_SECONDS, "read": RESPONSE_SECONDS, "write": RESPONSE_SECONDS}
        scheme, target = "https" if secure else "http", request.environ["RAW_URI"]
        try:
            response = pool.request(
                request.method,
                httpcore.URL(scheme=scheme, host=at[0], port=at[1], target=target),
                # WSGI has decoded the bytes as Latin-1.
                headers=[(name, text.encode("latin-1")) for name, text in headers.items()],
                content=request.get_data() or None,
                extensions={"sni_hostname": host, "timeout": waits},
            )
        except Exception as error:
            raise ErrorPage(_status(error), f"{address}: {error}") from None
        sent_headers = [
            (key.decode("latin-1"), value.decode("latin-1")) for key, value in response.headers
        ]
        kept = [(key, value) for key, value in sent_headers if key.lower() not in HOP_BY_HOP]
        return Response([response.content], response.status, kept)

    def _new_pool(
        self,
        _host: str = "",
        mode: str = "",
        ca_bundle: str = "",
        sends_client_cert: bool = False,
    ) -> httpcore.ConnectionPool:
        """Create a pool of connections to origin servers for the Cloudflare SSL mode `mode`.

        `strict` requires an Origin CA certificate for the host (Cloudflare also accepts public CAs,
        which are not simulated). `full` accepts any certificate.
        """
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if mode != "strict":
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        elif ca_bundle:
            context.load_verify_locations(cadata=ca_bundle)
        if sends_client_cert:
            context.load_cert_chain(self._pair.crt, self._pair.key)
        return httpcore.ConnectionPool(
            ssl_context=context,
            max_connections=None,
            keepalive_expiry=KEPT_SECONDS,
            local_address=self._source,
        )


STATUSES: Final = {
    ConnectionRefusedError: 521,
    httpcore.ConnectTimeout: 522,
    httpcore.TimeoutException: 524,
    ssl.SSLCertVerificationError: 526,
    ssl.SSLError: 525,
    httpcore.ConnectError: 523,
}
"""Cloudflare's status for each connection error, most specific first."""


def _status(error: BaseException | None) -> int:
    causes = []
    while error is not None:
        causes.append(type(error))
        error = error.__cause__ or error.__context__
    statuses = (
        status for why, status in STATUSES.items() if any(issubclass(c, why) for c in causes)
    )
    return next(statuses, 520)
