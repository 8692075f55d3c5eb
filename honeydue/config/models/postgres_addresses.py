"""Finds PostgreSQL's addresses in a text: URLs, and libpq's `host=… dbname=…`."""

import re
from collections.abc import Iterator
from typing import Final
from urllib.parse import parse_qsl, unquote, urlsplit

Parameters = dict[str, str]
"""The parameters of one connection, by libpq's names, such as `host` and `dbname`."""

_URL: Final = re.compile(
    r"""
    \b (postgres|postgresql|postgis) (\+\w+)? ://  # postgresql+asyncpg://
    (?= [\w$%/:\[] )
    ( ((?!://) [^\s"])* @ )?                       # app:it's-secret@
    [^\s"'`]+?                                     # db.vendor.net:5432/shop?sslmode=require
    (?= [\s"'`] | [,;][\w+]+:// | $ )              # up to a space, a quote or the next URL
    """,
    re.VERBOSE,
)
_KEYWORD: Final = re.compile(
    r"""
    (?<! [\w;&?:.-] )                              # not in a URL's query, or in mysql:host=…
    (host|hostaddr|port|dbname|user|password|sslmode|sslrootcert)  # password='it is secret'
    [ \t]* = [ \t]*
    ( '(?:\\.|[^'\\\n])*' | (?:\\.|[^\s'"\\])+ )
    """,
    re.VERBOSE,
)
_COMMENT: Final = re.compile(r"(?m)^[ \t]*#.*")
_SECTION_BREAK: Final = re.compile(r"\n\s*\n|\n\[")  # an empty line, or [kratos] in a service file
_PUNCTUATION: Final = ",;)]}"


def find(text: str) -> list[Parameters]:
    """Return each address in a text, which may be a whole file.

    libpq itself cannot read them all, because it refuses a driver's options.

    Comment lines are skipped. The addresses from URLs come first, and may be incomplete.
    """
    text = _COMMENT.sub("", text).strip()
    urls = [match[0] for match in _URL.finditer(text)]
    if urls != [text]:  # In a list or a script, punctuation may follow a URL.
        urls = [url.rstrip(_PUNCTUATION) for url in urls]
    return [*map(_read_url, urls), *_find_keyword_strings(text)]


def _read_url(url: str) -> Parameters:
    """Return a URL's parameters. An invalid one has no user, so that no backup tries to log in."""
    try:
        parts = urlsplit(url)
        port = str(parts.port or "")
    except ValueError:
        _, login, rest = url.rpartition("@")
        if login:  # Its password may not be percent-encoded.
            return _read_url(f"postgres://{rest}") | {"user": ""}
        hosts, _, name = url.partition("://")[2].partition("?")[0].partition("/")
        return {"host": hosts, "dbname": name}
    found = {
        "host": parts.hostname or "",
        "port": port,
        "dbname": unquote(parts.path[1:]),
        "user": unquote(parts.username or ""),
        "password": unquote(parts.password or ""),
    }
    return found | dict(parse_qsl(parts.query))


def _find_keyword_strings(text: str) -> Iterator[Parameters]:
    """Yield the addresses that have a line each, or else one that spans a section's lines."""
    for section in _SECTION_BREAK.split(text):
        on_lines = list(filter(None, map(_read_keywords, section.splitlines())))
        if on_lines:
            yield from on_lines
        elif found := _read_keywords(section):
            yield found


def _read_keywords(text: str) -> Parameters | None:
    """Return the parameters of a `host=… dbname=…` text, or None if either is missing."""
    found = {}
    for keyword, value in _KEYWORD.findall(text):
        unquoted = value[1:-1] if value.startswith("'") else value
        found[keyword] = re.sub(r"\\(.)", r"\1", unquoted)
    if "hostaddr" in found:
        found.setdefault("host", found["hostaddr"])
    return found if {"host", "dbname"} <= found.keys() else None
