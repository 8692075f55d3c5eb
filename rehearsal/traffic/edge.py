"""Cloudflare's proxy: a request for a host → the origin that the zone's own records name.

Statuses are Cloudflare's (developers.cloudflare.com, "Cloudflare 5xx errors" and "1xxx errors");
the body is the line that it gives to what is no browser, and `X-Rehearsal` says what happened.
Requests are asked and answered whole: no streams, no websockets, no caching, no compression.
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
"""Another origin is asked once after these ("zero-downtime failover"). The vendor's pages disagree
about the Free plan: the DNS page promises it to every proxied name, an older one to Pro and up."""
OF_ONE_HOP: Final = (
    *("connection", "keep-alive", "transfer-encoding", "upgrade", "te", "trailer"),
    *("date", "server"),
)


class ErrorPage(Exception):  # noqa: N818 - one of Cloudflare's own answers
    """`code`: of a 1xxx error."""

    def __init__(self, status: int, why: object, code: int | None = None) -> None:
        super().__init__(str(why))
        self.status = status
        self.code = code or status


@dataclass(frozen=True)
class Site:
    """What the edge knows of one host. `authorities`: PEM of who may vouch for the origin;
    `shows`: whether the origin sees Cloudflare's client certificate."""

    origins: tuple[str, ...]
    ssl: str
    authorities: str
    shows: bool


def _named(state: State, host: str) -> list[Any]:
    """The records of a host, or else those of the wildcard above it."""
    for name in (host, f"*.{host.partition('.')[2]}"):
        if records := [record for record in state["records"].values() if record["name"] == name]:
            return records
    return []


def find(state: State, host: str) -> Site:
    """The site of `host` in the Cloudflare stand-in's store. Raises Failed."""
    records = _named(state, host)
    if not records:
        raise ErrorPage(530, f"{host} has no record", code=1016)
    # One proxied record is enough: the vendor then proxies them all ("Round-robin DNS").
    if not any(record["proxied"] for record in records):
        raise ErrorPage(530, f"{host} is not proxied: DNS leads past Cloudflare", code=1016)
    if records[0]["type"] == "CNAME":
        records = _named(state, records[0]["content"])
    # Rehearsed servers have no IPv6 address that could be dialled (they are documentation's).
    origins = tuple(sorted(r["content"] for r in records if r["type"] == "A"))
    if not origins:
        raise ErrorPage(523, f"{host} leads to no A record, and no IPv6 is played")
    (settings,) = state["settings"].values()  # the account has one zone
    return Site(
        origins=origins,
        ssl=settings.get("ssl", {}).get("value", "full"),
        authorities="".join(a["certificate"] for a in state["authorities"].values()),
        shows=settings.get("tls_client_auth", {}).get("value") == "on",
    )


class CloudflareProxy:
    """A WSGI application, asked by https. `reach`: where an origin's address and port really
    listen; `source`: the address that origins see; `pair`: the certificate that it shows them."""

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
        # One for each host that is asked by TLS: each has to show its own certificate.
        self._pool = lru_cache(maxsize=None)(self._new_pool)

    def __call__(self, environ: WSGIEnvironment, start: StartResponse) -> Iterable[bytes]:
        try:
            answer = self._ask_origins(Request(environ))
        except ErrorPage as failure:
            answer = Response(f"error code: {failure.code}\n", failure.status)
            answer.headers["X-Rehearsal"] = str(failure)
        return answer(environ, start)

    def _ask_origins(self, request: Request) -> Response:
        host = request.host.partition(":")[0].lower()
        if request.user_agent.string.startswith("Python-urllib"):
            raise ErrorPage(403, "Browser Integrity Check", code=1010)
        site = find(self._look(), host)
        turn = next(self._turns)
        first, second = (site.origins[n % len(site.origins)] for n in (turn, turn + 1))
        try:
            return self._ask(first, site, host, request)
        except ErrorPage as failure:
            if failure.status not in FAILOVER:
                raise
            return self._ask(second, site, host, request)

    def _ask(self, address: str, site: Site, host: str, request: Request) -> Response:
        client = request.remote_addr or ""
        before = request.headers.get("X-Forwarded-For")
        headers = {k: v for k, v in request.headers.items() if k.lower() not in OF_ONE_HOP} | {
            "X-Forwarded-For": f"{before}, {client}" if before else client,
            "X-Forwarded-Proto": "https",
            "CF-Connecting-IP": client,
        }
        secure = site.ssl in ("full", "strict")  # the others speak http to port 80
        pool = self._pool(host, site.ssl, site.authorities, site.shows) if secure else self._pool()
        at = self._reach(address, 443 if secure else 80)
        waits = {"connect": CONNECT_SECONDS, "read": RESPONSE_SECONDS, "write": RESPONSE_SECONDS}
        scheme, target = "https" if secure else "http", request.environ["RAW_URI"]
        try:
            answer = pool.request(
                request.method,
                httpcore.URL(scheme=scheme, host=at[0], port=at[1], target=target),
                headers=list(headers.items()),
                content=request.get_data() or None,
                extensions={"sni_hostname": host, "timeout": waits},
            )
        except Exception as error:
            raise ErrorPage(_status(error), f"{address}: {error}") from None
        sent_headers = [
            (key.decode("latin-1"), value.decode("latin-1")) for key, value in answer.headers
        ]
        kept = [(key, value) for key, value in sent_headers if key.lower() not in OF_ONE_HOP]
        return Response([answer.content], answer.status, kept)

    def _new_pool(
        self, _host: str = "", mode: str = "", authorities: str = "", shows: bool = False
    ) -> httpcore.ConnectionPool:
        """How it looks at an origin's certificate: `strict` demands one of Cloudflare's Origin CA
        for the host (a public CA would do as well, and has no place here), `full` takes any."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        if mode != "strict":
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        elif authorities:
            context.load_verify_locations(cadata=authorities)
        if shows:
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
"""Why there was no answer: what is nearest to the cause comes first."""


def _status(error: BaseException | None) -> int:
    causes = []
    while error is not None:
        causes.append(type(error))
        error = error.__cause__ or error.__context__
    statuses = (
        status for why, status in STATUSES.items() if any(issubclass(c, why) for c in causes)
    )
    return next(statuses, 520)
