"""Whether a public URL's response is healthy."""

import re
import secrets
from collections.abc import Collection, Container, Mapping
from dataclasses import dataclass, field, replace
from typing import Final
from urllib.parse import quote, unquote, urlsplit

from honeydue import suggest
from honeydue.advice import FixField

OPEN: Final = "it responds without the password that its service requires"
LOGIN_HEADER: Final = "honeydue:smokeTestHeader"
CHECK_CONTENT_TYPE: Final = "application/json; honeydue-check="
"""The Content-Type that marks our own requests, because Traefik already logs that header.

A stranger who copies it hides only their own requests.
"""
_UNBLOCK: Final = (
    "turn off Bot Fight Mode, or the rule that has blocked it, which may block your apps too: "
    "docs/advanced/cloudflare.md#bot-fight-mode"
)
_STATUSES: Final[Mapping[int, str]] = {
    404: "no Ingress matches this host, or the path has changed",
    502: "Traefik received no response from the pod",
    503: "no pod is ready, or the application reports that it is unavailable",
    # Cloudflare-specific statuses (developers.cloudflare.com/support/troubleshooting)
    520: "Cloudflare received an empty response from the nodes",
    521: "the nodes refuse Cloudflare's connection",
    522: "Cloudflare cannot reach any node",
    523: "Cloudflare has no route to the addresses in DNS",
    525: "the TLS handshake between Cloudflare and Traefik failed",
    526: "Cloudflare does not accept the nodes' certificate",
    530: "Cloudflare has no DNS record for this host",
}


@dataclass(frozen=True)
class UrlCheck:
    """A public URL of a service, to be checked with a GET request.

    `expected` lists the statuses that its Traefik middlewares return on purpose, such as 401.
    """

    service_name: str
    url: str
    expected: Collection[int] = ()
    needs_a_password: bool = False
    is_required: bool = False
    """True for a `smokeTest` path, which must itself return 2xx. Other URLs may redirect."""
    logs_in: bool = False
    header: str = field(default="", repr=False)
    """The secret with which a required request logs in, as `Name: value`."""
    login_must_work: bool = False
    """True if a rejected login is the release's fault, because the header has just worked."""
    interval: float = 0
    """The seconds between requests that its `rateLimit` middleware allows."""
    mark: str = "1"
    mirrors: Mapping[str, str] = field(default_factory=dict)
    """For a required path, its URL on each other host of the service."""
    routes: Mapping[str, str] = field(default_factory=dict)
    """The service behind each route on this service's hosts, by `host/path`."""


@dataclass(frozen=True, kw_only=True)
class UrlResponse:
    """What the request of a check has observed, with whichever HTTP client."""

    first: int
    """The status before any redirect, or 0."""
    last: int
    """The status after the redirects. If that is 0, `error` says why."""
    headers: Mapping[str, str] = field(default_factory=dict)
    """The names are in lower case."""
    body: str = ""
    error: str = ""


@dataclass(frozen=True)
class Verdict:
    """A URL is healthy unless it has an `error`, or is `unchecked` for the given reason."""

    error: str = ""
    unchecked: str = ""
    fix: FixField = FixField()
    """How to get an unchecked URL checked, if that is known."""
    by_middleware: bool = False
    rejects_login: bool = False


def request_headers(login: str = "", mark: str = "1") -> dict[str, str]:
    """Return the headers of a check. `login` is `Name: value`, and `mark` appears in the log."""
    headers = {"Content-Type": CHECK_CONTENT_TYPE + mark, "Cache-Control": "no-cache"}
    if login:
        name, _, value = login.partition(":")
        headers[name] = value.strip()
    return headers


def add_cache_buster(url: str) -> str:
    """Return the URL with a random parameter, as Cloudflare ignores a client's Cache-Control."""
    separator = "&" if "?" in url else "?"
    return f"{url}{separator}honeydue-check={secrets.token_hex(6)}"


def redirect_check_to_mirror(check: UrlCheck, response: UrlResponse) -> UrlCheck | None:
    """Return the check that decides instead, after a redirect to the same path on a mirror.

    It has our own URL, and not the redirect's, so a login never leaves the service's hosts.
    """
    target = re.match(r"https?://([^/?#]+)([^?#]*)", response.headers.get("location", ""))
    if not (300 <= response.first < 400 and target and target[1] in check.mirrors):
        return None
    if unquote(target[2] or "/") != unquote(urlsplit(check.url).path):
        return None
    return replace(check, url=check.mirrors[target[1]], mirrors={})


def judge(check: UrlCheck, response: UrlResponse) -> Verdict:
    """Judge one response. Deploys, `ops status` and the heartbeat all use this."""
    first, last = response.first, response.last
    if blocked := blocked_by_cloudflare(last, response.headers, response.body):
        return Verdict(unchecked=blocked, fix=_UNBLOCK)
    is_redirect = 300 <= first < 400
    rejects_login = check.logs_in and (first in (401, 403) or is_redirect)  # to a login page
    if check.is_required:
        if response.headers.get("cf-cache-status") in ("HIT", "STALE", "UPDATING"):
            fix = "exclude the path from your cache rules"
            return Verdict(unchecked="Cloudflare served it from its cache", fix=fix)
        if first == 429:
            return Verdict(unchecked="it returned 429, so a rate limit stopped the request")
        if rejects_login and not check.login_must_work:
            return _judge_rejected_login(check, response)
        if first in check.expected:
            unchecked = f"it returned {first}, which may come from a Traefik middleware"
            return Verdict(unchecked=unchecked, by_middleware=True)
    if not last:
        return Verdict(error=response.error)
    if first in check.expected:  # The target of an intended redirect need not be ours.
        return Verdict(by_middleware=not 200 <= last < 300)
    if 200 <= last < 300:
        return Verdict(error=OPEN) if check.needs_a_password else Verdict()
    cause = _STATUSES.get(last, "the application responded with an error")
    if 300 <= last < 400:
        cause = f"it redirects to {_read_redirect_target(response)} instead of returning 2xx"
    return Verdict(error=f"{last}: {cause}", rejects_login=rejects_login)


def _judge_rejected_login(check: UrlCheck, response: UrlResponse) -> Verdict:
    """Return an `unchecked` verdict, not an error, with advice on renewing the login."""
    fix = f"{suggest_setting_the_login()} && {suggest.ops('deploy --settings-only')}"
    if response.first in (401, 403):
        seen = f"it returned {response.first}. {LOGIN_HEADER} may be missing, wrong or expired"
        return Verdict(unchecked=seen, fix=fix)
    seen = f"it returned {response.first}, a redirect to {_read_redirect_target(response)}"
    setting = f"honeydue:services.{check.service_name}.smokeTest"
    fix = f"if the path has changed, update {setting}. If that is a login page: {fix}"
    return Verdict(unchecked=seen, fix=fix)


def _read_redirect_target(response: UrlResponse) -> str:
    """Return a redirect's target, without its query, which may contain a secret."""
    target = re.split("[?#]", response.headers.get("location", ""))[0]
    return quote(target, safe="/:%")[:120] or "another URL"


def suggest_setting_the_login() -> str:
    """Return the command that stores a new token."""
    return suggest.pulumi(f"config set --secret {LOGIN_HEADER}")


def blocked_by_cloudflare(status: int, headers: Container[str], body: str) -> str:
    """Return why Cloudflare has responded instead of the origin, or "" if it has not."""
    if "cf-mitigated" in headers:
        return "Cloudflare blocked the request as bot traffic"
    if status in (403, 429) and re.search(r"^error code: 10\d\d|cf-error-details", body):
        return "a Cloudflare security rule blocked the request"
    return ""
