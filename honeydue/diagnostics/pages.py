"""Loads a page's scripts and style sheets, as a browser would.

A page whose script is missing still returns 200, and often looks normal, but does nothing.
"""

import re
import time
from contextlib import suppress
from html.parser import HTMLParser
from typing import Final, NamedTuple

import httpx

from honeydue.config.models.services import is_under
from honeydue.health.urls import UrlCheck, add_cache_buster, request_headers

MAX_FILES: Final = 50
SECONDS: Final = 10
"""The time for all files of one page. Those that do not fit are not requested."""
_MARKUP: Final = re.compile(r"\ufeff?\s*<")
"""Matches the start of HTML, after any byte order mark."""


class Page(NamedTuple):
    """An HTML response, with the files that its own service must serve."""

    files: tuple[str, ...]
    """The URLs of its scripts and style sheets."""
    missing: str = ""
    """The first of them that the service does not have."""
    returned: str = ""
    """What the service has returned for that file, such as "404"."""

    @property
    def error(self) -> str:
        """What is wrong with the page, or "". The file's query is left out, as it may be secret."""
        if not self.missing:
            return ""
        path = httpx.URL(self.missing).raw_path.decode().partition("?")[0]
        return f"the page needs {path[:120]}, which returns {self.returned}"


def read(response: httpx.Response, check: UrlCheck) -> Page | None:
    """Return the page in the response to a check, or None if that is no successful HTML response.

    This requests nothing.
    """
    if not _is_a_page(response):
        return None
    references = _References(response.url)
    references.feed(response.text)
    files = [str(url) for url in references.urls if is_routed_to_the_service(url, check)]
    return Page(tuple(dict.fromkeys(files))[:MAX_FILES])


def load_files(user: httpx.Client, page: Page, check: UrlCheck) -> Page:
    """Request the page's files until one is missing, and return the page with that result.

    A file is missing if it returns 404, or a page: many sites answer any unknown path with their
    index.html. Any other failure may come from a login, a rate limit or the network.
    """
    deadline = time.monotonic() + SECONDS
    headers = request_headers(check.header, check.mark)
    with suppress(httpx.HTTPError):
        for url in page.files:
            response = user.get(add_cache_buster(url), headers=headers, follow_redirects=False)
            if response.status_code == 404:
                return page._replace(missing=url, returned="404")
            # Browsers do run a real script that is only labelled as HTML, which is PHP's default.
            if _is_a_page(response) and _MARKUP.match(response.text):
                return page._replace(missing=url, returned="HTML instead")
            if response.status_code == 429 or time.monotonic() > deadline:
                break
    return page


def _is_a_page(response: httpx.Response) -> bool:
    is_html = response.headers.get("Content-Type", "").lower().startswith("text/html")
    return response.is_success and is_html


def is_routed_to_the_service(url: httpx.URL, check: UrlCheck) -> bool:
    """Return True if Traefik sends the requests for this URL to the service of the check."""
    checked = httpx.URL(check.url)
    if (url.scheme, url.port) != (checked.scheme, checked.port):
        return False
    if not check.routes:
        return url.host == checked.host
    matches = [route for route in check.routes if is_under(url.host + url.path, route)]
    return bool(matches) and check.routes[max(matches, key=len)] == check.service_name


class _References(HTMLParser):
    """Collects the URLs of the scripts and style sheets that a current browser would request."""

    def __init__(self, page: httpx.URL) -> None:
        super().__init__()
        self.urls: list[httpx.URL] = []
        self._page = page
        self._base = page

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        attributes = {name: (value or "").strip() for name, value in attrs}
        url_attribute = "src" if tag == "script" else "href"
        reference = attributes.get(url_attribute)
        if not reference:
            return
        with suppress(httpx.InvalidURL, ValueError):  # A browser ignores an invalid URL too.
            if tag == "base":
                self._base = self._base.join(reference)
            elif _is_loaded(tag, attributes) and not self._is_a_placeholder(reference):
                self.urls.append(self._base.join(reference).copy_with(fragment=None))

    def _is_a_placeholder(self, reference: str) -> bool:
        """Return True for a reference such as `#`, which names no file or only the page itself.

        A script may replace it later, for example with the style sheet of a theme.
        """
        without_fragment = reference.partition("#")[0]
        if without_fragment in ("", "?"):
            return True
        return self._base.join(without_fragment) == self._page.copy_with(query=None, fragment=None)


def _is_loaded(tag: str, attributes: dict[str, str]) -> bool:
    """Return True if the element makes a browser load a script or a style sheet."""
    if tag == "script":
        # Any other type, such as text/template, marks data that a browser does not load.
        is_code = (attributes.get("type") or "javascript").lower().endswith(("script", "module"))
        return is_code and "nomodule" not in attributes
    relations = attributes.get("rel", "").lower().split()
    is_preloaded = "preload" in relations and attributes.get("as") in ("script", "style")
    return tag == "link" and (
        is_preloaded or "stylesheet" in relations or "modulepreload" in relations
    )
