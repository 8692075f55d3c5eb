"""Sends the same HTTP requests to the old and the new cluster, and reports the differences.

While the public host names still point to the old cluster, the new cluster is reached through
alternative names that start with `standby`. Its ingress routes are temporarily copied for those
names. The copies match only requests that have a secret header, so users cannot reach them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

import httpx

from honeydue import suggest
from honeydue.clients.https import stopped_by_cloudflare
from honeydue.clients.kubernetes.client import APPLY, NAMESPACE
from honeydue.config.hashing import content_hash
from honeydue.config.models import middlewares, services
from honeydue.config.models.settings import Settings
from honeydue.diagnostics import urls
from honeydue.errors import OpsError
from honeydue.health.urls import OWN_REQUEST, request_headers
from honeydue.local.waiting import no_report, wait_until
from honeydue.moving.records import parked
from honeydue.release.verification import smoke_test
from ops.moving import routes
from ops.moving.json_cluster import JsonCluster, JsonObject
from ops.moving.routes import IngressRule
from ops.terminal import aligned

SECURITY_HEADERS: Final = (
    *("strict-transport-security", "content-security-policy", "x-frame-options"),
    *("x-content-type-options", "referrer-policy", "permissions-policy", "x-xss-protection"),
    *("cross-origin-opener-policy", "cross-origin-embedder-policy", "cross-origin-resource-policy"),
    *("x-permitted-cross-domain-policies", "x-robots-tag", "www-authenticate"),
)
_MARK: Final = "X-Move-Comparison"
_NAME: Final = "move-comparison"
_CUSTOM: Final = f"/apis/traefik.io/v1alpha1/namespaces/{NAMESPACE}"
_BLOCKED: Final = -1
"""A pseudo status code for a request that Cloudflare blocked."""


class Reply(NamedTuple):
    status: int
    """The HTTP status code, or 0 if there was no response."""
    headers: Sequence[str] = ()
    """The names of the security headers in the response."""


Replies = Mapping[str, Reply]
"""Responses by host and path, such as `admin.example.com/`."""
Fetch = Callable[[str], Reply]


@dataclass(frozen=True)
class Difference:
    url: str
    key: str
    """A fixed description that identifies this difference between the clusters' responses.

    Never reword it: accepted differences are saved with this text in the setting
    honeydue:move.accepted, and `id` is derived from it.
    """
    what: str
    """The description shown to the operator."""

    def __str__(self) -> str:
        return f"{self.url} {self.key}"

    @property
    def id(self) -> str:
        """Return the ID to pass to `ops move --accept`."""
        return content_hash({"difference": str(self)})[:6]


def as_lines(differences: Iterable[Difference]) -> list[str]:
    return aligned([(difference.id, difference.url, difference.what) for difference in differences])


def of_the_old_cluster(
    hosts: Iterable[str], rules: Sequence[IngressRule], settings: Settings
) -> dict[str, Reply]:
    """Record the old cluster's HTTP responses by URL, to compare the new cluster with later.

    For each host, request `/`, the health check paths, and every path that has a route in either
    cluster. Unreachable URLs are omitted if neither cluster has a route for their host.
    """
    declared, wanted = settings.services, []
    for host in hosts:
        paths = {"/", *(rule.path for rule in rules if rule.host in (host, ""))}
        paths |= {route.path for route in middlewares.chains(declared) if route.host == host}
        paths |= {
            service.health_path
            for service in declared.values()
            if host in services.hosts([service])
        }
        wanted += [host + path for path in sorted(paths)]
    with ThreadPoolExecutor(4) as pool:
        replies = dict(zip(wanted, pool.map(public_reply, wanted), strict=True))
    is_served = {*settings.hosts, *(rule.host for rule in rules)}
    return {
        url: reply
        for url, reply in replies.items()
        if _host(url) in is_served or 0 < reply.status < 520
    }


def compare(
    old: Replies, fetch: Fetch, accepted: Sequence[str], *, seconds: float
) -> list[Difference]:
    """Request each URL with `fetch`, and return how the responses differ from those in `old`.

    A URL that differs is retried for up to `seconds`. Differences listed in `accepted` are ignored.
    """
    differences: dict[str, Difference | None] = dict.fromkeys(old)

    def remaining() -> list[str]:
        for url in list(differences):
            difference = differences[url] = _difference(url, old[url], fetch(url))
            if not difference or str(difference) in accepted:
                del differences[url]
        return list(differences)

    wait_until(remaining, seconds)
    return [difference for difference in differences.values() if difference]


def _difference(url: str, old: Reply, new: Reply) -> Difference | None:
    if _BLOCKED in (old.status, new.status):
        key = "cannot be compared: Cloudflare stops this program"
        return Difference(url, key, "cannot be compared: Cloudflare blocks the request")
    if old.status != new.status:
        change = f"{new.status or 'nothing'} instead of {old.status or 'nothing'}"
        return Difference(url, f"answers {change}", f"returns {change}")
    missing = ", ".join(name for name in old.headers if name not in new.headers)
    return Difference(url, f"lacks {missing}", f"is missing {missing}") if missing else None


def failed_requests(settings: Settings, hosts: Sequence[str], token: str) -> list[Difference]:
    """Send the required requests of these hosts to the new cluster. Return those that do not pass.

    Call this inside `parked_fetcher`, with the same token.
    """
    checks, public = [], {}
    for check in smoke_test.checks(settings.services, hosts, settings.login_header):
        if check.is_required:
            url = check.url.removeprefix("https://")
            host, _, path = url.partition("/")
            parked_url = f"https://{parked('new', host, settings.dns.zone)}/{path}"
            public[parked_url] = url
            checks.append(replace(check, url=parked_url, mark=token))
    failed = []
    for result in smoke_test.run(checks, no_report):
        if result.blocked or not result.connected:
            what = f"is in smokeTest, but could not be checked: {result.blocked or result.error}"
            failed.append(Difference(public[result.url], f"is unchecked ({result.status})", what))
        elif result.error:
            what = f"is in smokeTest, but fails: {result.error}"
            failed.append(Difference(public[result.url], f"fails ({result.status})", what))
    return failed


def public_reply(url: str) -> Reply:
    return _reply(_get(url))


@contextmanager
def parked_fetcher(cluster: JsonCluster, settings: Settings, token: str) -> Iterator[Fetch]:
    """Yield a function that requests a URL from the new cluster before DNS points to it.

    The requests go through Cloudflare to host names such as `standby-api.example.com`. Their
    ingress routes exist only inside the `with` block, and only for checks marked with `token`.
    """
    rules = [
        rule
        for rule in routes.rules_of(cluster)
        if rule.source.startswith("Ingress ") and rule.namespace == NAMESPACE and rule.host
    ]
    zone = settings.dns.zone

    def fetch(url: str) -> Reply:
        host, path = _host(url), url.removeprefix(_host(url))
        if not any(rule.host == host and path.startswith(rule.path) for rule in rules):
            return Reply(404, ["x-content-type-options"])  # Traefik's own page
        parked_url, responses = parked("new", host, zone) + path, []

        def is_unmarked() -> list[str]:
            responses.append(response := _get(parked_url, token))
            is_final = response and (
                _MARK in response.headers or _reply(response).status == _BLOCKED
            )
            return [] if is_final else [str(_reply(response).status or "nothing")]

        if errors := wait_until(is_unmarked, urls.TIMEOUT_SECONDS):
            what = f"cannot reach the new cluster: https://{parked_url} returns {errors[0]}"
            raise OpsError(what, f"{suggest.pulumi('up')}; then: {suggest.ops('status')}")
        return _reply(responses[-1])

    objects = dict(_copies(rules, token, zone))
    try:
        for api_path, manifest in objects.items():
            cluster.request(APPLY, f"{api_path}?fieldManager={_NAME}&force=true", manifest)
        yield fetch
    finally:
        # Leftovers are harmless: their token is secret, and the next move replaces them.
        with suppress(OpsError):
            for api_path in reversed(objects):
                cluster.request("DELETE", api_path, also_ok=(404,))


def _copies(
    rules: Sequence[IngressRule], token: str, zone: str
) -> Iterator[tuple[str, JsonObject]]:
    """Yield the API path and manifest of each Traefik object needed to test the new cluster.

    The objects copy the ingress `rules` to temporary host names such as `standby-api.example.com`,
    because the real names still point to the old cluster. The copies match only requests that have
    `token` in a header.
    """

    def custom(kind: str, name: str, spec: JsonObject) -> tuple[str, JsonObject]:
        manifest = {"apiVersion": "traefik.io/v1alpha1", "kind": kind, "metadata": {"name": name}}
        return f"{_CUSTOM}/{kind.lower()}s/{name}", {**manifest, "spec": spec}

    names = {host: f"{_NAME}-{n}" for n, host in enumerate(sorted({rule.host for rule in rules}))}
    for host, name in names.items():
        request = {"Host": host, "X-Forwarded-Host": host}
        headers = {"customRequestHeaders": request, "customResponseHeaders": {_MARK: "yes"}}
        yield custom("Middleware", name, {"headers": headers})
    copies = [
        {
            "kind": "Rule",
            "match": f"Host(`{parked('new', rule.host, zone)}`) && PathPrefix(`{rule.path}`)"
            f" && Header(`Content-Type`, `{OWN_REQUEST}{token}`)",
            "middlewares": [
                {"name": name.removeprefix(f"{NAMESPACE}-").removesuffix("@kubernetescrd")}
                for name in (names[rule.host], *rule.middlewares)
            ],
            "services": [{"name": rule.service, "port": rule.port}],
        }
        for rule in rules
    ]
    if entry_points := sorted({name for rule in rules for name in rule.entry_points}):
        yield custom("IngressRoute", _NAME, {"entryPoints": entry_points, "routes": copies})


def _get(url: str, mark: str = "1") -> httpx.Response | None:
    try:
        with urls.client() as client:
            return client.get(
                f"https://{url}", headers=request_headers(mark=mark), follow_redirects=False
            )
    except (httpx.HTTPError, httpx.InvalidURL):
        return None


def _reply(response: httpx.Response | None) -> Reply:
    if response is None:
        return Reply(0)
    if stopped_by_cloudflare(response) or ".cloudflareaccess.com/" in response.headers.get(
        "location", ""
    ):
        return Reply(_BLOCKED)
    return Reply(
        response.status_code, [name for name in SECURITY_HEADERS if name in response.headers]
    )


def _host(url: str) -> str:
    return url.partition("/")[0]
