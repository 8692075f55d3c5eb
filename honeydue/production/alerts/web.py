"""The heartbeat's requests to the internet, with the standard library alone."""

import os
from dataclasses import replace
from http.client import HTTPException  # noqa: TID251 - the image has no httpx
from typing import Any, Final
from urllib import request
from urllib.error import HTTPError

from honeydue import suggest
from honeydue.health import urls
from honeydue.health.findings import Finding, warning_about

TIMEOUT_SECONDS: Final = 10
USER_AGENT: Final = {"User-Agent": "honeydue-heartbeat"}  # Cloudflare blocks urllib's default.


def describe_error(error: Exception) -> str:
    """Describe an error without its message, which could contain a URL or a response."""
    if isinstance(error, HTTPError):
        error.close()
        return f"HTTP {error.code}"
    return type(getattr(error, "reason", error)).__name__


class _Redirects(request.HTTPRedirectHandler):
    """Remembers the status of the first redirect."""

    def __init__(self, *, follows: bool) -> None:
        self.first = 0
        self._follows = follows

    def redirect_request(self, req: Any, fp: Any, code: int, *rest: Any, **named: Any) -> Any:
        redirected = super().redirect_request(req, fp, code, *rest, **named)
        if redirected:  # urllib drops the Content-Type, which marks our requests.
            redirected.add_header("Content-Type", req.get_header("Content-type"))
        self.first = self.first or code
        return redirected if self._follows else None


def check_url(check: urls.UrlCheck) -> Finding | None:
    """Request a public URL through Cloudflare, and return its problem, or None if it works.

    A URL whose response proves nothing gets the warning "not checked".
    """
    if check.logs_in:  # The pod's config has no secret.
        check = replace(check, header=os.environ.get("LOGIN_HEADER", ""))
    response = _request(check)
    if mirror := urls.redirect_check_to_mirror(check, response):
        response = _request(mirror)
    verdict = urls.judge(check, response)
    if verdict.error:
        return Finding(check.url, "fails", verdict.error, suggest.ops("status"))
    if not verdict.unchecked:
        return None
    fix = verdict.fix or suggest.ops("status")
    return warning_about(check.url, "not checked", verdict.unchecked, fix, hides=check.url)


def _request(check: urls.UrlCheck) -> urls.UrlResponse:
    redirects = _Redirects(follows=not check.is_required)
    opener = request.build_opener(redirects, request.HTTPCookieProcessor())
    url = urls.add_cache_buster(check.url) if check.is_required else check.url
    get = request.Request(url, headers=USER_AGENT | urls.request_headers(check.header))
    try:
        response = opener.open(get, timeout=TIMEOUT_SECONDS)
    except HTTPError as error:
        response = error
    except (OSError, HTTPException) as error:
        return urls.UrlResponse(
            first=redirects.first, last=0, error=f"no response: {describe_error(error)}"
        )
    with response:
        body = response.read(100_000) if response.status in (403, 429) else b""
        return urls.UrlResponse(
            first=redirects.first or response.status,
            last=response.status,
            headers={name.lower(): value for name, value in response.headers.items()},
            body=body.decode(errors="replace"),
        )
