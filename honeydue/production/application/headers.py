"""Lets the entry with the longer `path` decide a header that several `headers` entries set.

Traefik has no such rule. The first middleware of a route has the last word on a response, and the
last one on a request. Reordering them would move a header past a login or a rate limit, so the
entry with the shorter path loses that header instead, on that route only.
"""

from collections.abc import Sequence
from typing import Any, Final

from honeydue.config.models.service_parts import Middleware

Options = dict[str, Any]
"""The options of one `headers` entry, under Traefik's names."""

_CUSTOM: Final = {"customRequestHeaders": "request", "customResponseHeaders": "response"}
_CORS: Final = {
    "accessControlAllowOriginList": "access-control-allow-origin",
    "accessControlAllowMethods": "access-control-allow-methods",
    "accessControlAllowHeaders": "access-control-allow-headers",
    "accessControlExposeHeaders": "access-control-expose-headers",
    "accessControlAllowCredentials": "access-control-allow-credentials",
    "accessControlMaxAge": "access-control-max-age",
    "addVaryHeader": "vary",
}
_RESPONSE_HEADERS: Final = {
    "stsSeconds": "strict-transport-security",
    "frameDeny": "x-frame-options",
    "customFrameOptionsValue": "x-frame-options",
    "contentTypeNosniff": "x-content-type-options",
    "browserXssFilter": "x-xss-protection",
    "customBrowserXSSValue": "x-xss-protection",
    "contentSecurityPolicy": "content-security-policy",
    "contentSecurityPolicyReportOnly": "content-security-policy-report-only",
    "referrerPolicy": "referrer-policy",
    "permissionsPolicy": "permissions-policy",
    **_CORS,
}
"""The header that each option sets. Without `stsSeconds`, the other `sts` options do nothing."""


def let_longer_paths_win(chain: Sequence[Middleware]) -> list[Middleware]:
    """Return a route's middlewares in their order, without the headers that a longer path sets.

    An entry that has nothing left to set is omitted, because Traefik would reject it.

    If entries with paths of different lengths set CORS options, all of those are moved into the
    first such entry.
    """
    entries = {index: entry for index, entry in enumerate(chain) if entry.headers}
    kept: dict[int, Options] = {}
    for index, entry in entries.items():
        overridden: set[tuple[str, str]] = set()
        for other in entries.values():
            if _measure_path(other) > _measure_path(entry):
                overridden |= _headers_set_by(other.options)
        kept[index] = _drop_headers(entry.options, overridden)

    with_cors = [index for index, entry in entries.items() if entry.options.keys() & _CORS.keys()]
    if len({_measure_path(entries[index]) for index in with_cors}) > 1:
        _gather_cors([kept[index] for index in with_cors])

    result = []
    for index, entry in enumerate(chain):
        if index not in kept or kept[index] == entry.options:
            result.append(entry)
        elif any(kept[index].values()):
            result.append(Middleware.model_validate({"headers": kept[index]}))
    return result


def _measure_path(entry: Middleware) -> int:
    """Return the length of the middleware's path, without a trailing slash."""
    return len(entry.path.rstrip("/"))


def _headers_set_by(options: Options) -> set[tuple[str, str]]:
    """Return the headers that these options set or remove, such as `("response", "vary")`."""
    headers = set()
    for option, value in options.items():
        if option in _CUSTOM:
            headers |= {(_CUSTOM[option], name.lower()) for name in value}
        elif option in _RESPONSE_HEADERS:
            headers.add(("response", _RESPONSE_HEADERS[option]))
    return headers


def _drop_headers(options: Options, headers: set[tuple[str, str]]) -> Options:
    """Return a copy of the options that leaves these headers alone."""
    kept: Options = {}
    for option, value in options.items():
        if option in _CUSTOM:
            side = _CUSTOM[option]
            others = {name: value[name] for name in value if (side, name.lower()) not in headers}
            if others:
                kept[option] = others
        elif ("response", _RESPONSE_HEADERS.get(option)) not in headers:
            kept[option] = value
    return kept


def _gather_cors(entries: Sequence[Options]) -> None:
    """Move all CORS options into the first entry, because it alone answers a preflight request."""
    first, *later = entries
    for options in later:
        for option in options.keys() & _CORS.keys():
            first.setdefault(option, options.pop(option))
