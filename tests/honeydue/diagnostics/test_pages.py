"""Test which files of a page are requested, against a real HTTP server."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field, replace

import httpx
import pytest
from werkzeug.utils import redirect
from werkzeug.wrappers import Request, Response

from honeydue.diagnostics import pages, urls
from honeydue.diagnostics.url_checks import checks_of
from honeydue.errors import OpsError
from honeydue.health.requests import Counts
from honeydue.health.urls import UrlCheck
from honeydue.release.verification import smoke_test
from rehearsal.clouds.http import Listener
from tests.support.sample import settings, with_service


@dataclass
class Site:
    """Serves `html` at /shop/, and each file with the status in its name, as in /404.js.

    A file's `type` parameter is its Content-Type, and `body` its content.
    """

    url: str = ""
    html: str = ""
    status: int = 200
    requested: list[Request] = field(default_factory=list)

    def respond(self, request: Request) -> Response:
        if request.path == "/":
            return redirect("/shop/")
        if request.path == "/shop/":
            return Response(self.html, self.status, content_type="text/html; charset=utf-8")
        self.requested.append(request)
        status = int(request.path.rpartition("/")[2][:3])
        return Response(request.args.get("body"), status, content_type=request.args.get("type"))

    @property
    def check(self) -> UrlCheck:
        return UrlCheck("admin", f"{self.url}/shop/")


@pytest.fixture(scope="module")
def served() -> Iterator[Site]:
    site = Site()
    listener = Listener(Request.application(site.respond)).start()
    site.url = listener.url
    yield site
    listener.stop()


@pytest.fixture
def site(served: Site) -> Site:
    served.status, served.requested = 200, []
    return served


@pytest.mark.parametrize("is_required", [False, True])
@pytest.mark.parametrize(
    ("html", "path"),
    [
        ('<script src="/_next/static/404.js" async=""></script>', "/_next/static/404.js"),
        ("<LINK REL='Stylesheet' HREF=404.css?v=1&amp;key=secret>", "/shop/404.css"),
        ('<base href="/b/"><link rel="modulepreload" href=" 404.js ">', "/b/404.js"),
        ('<link rel="preload" as="script" href="../404.js#x">', "/404.js"),
        ('<script src="http://[x"></script><script src="/404é.js"></script>', "/404%C3%A9.js"),
    ],
)
def test_a_page_whose_file_is_missing_fails_a_release(
    site: Site, html: str, path: str, is_required: bool
) -> None:
    site.html = f'<script src="/200.js"></script>{html}'
    results = urls.check([replace(site.check, is_required=is_required)])
    with pytest.raises(OpsError, match=f"needs {path}, which returns 404"):
        smoke_test.judge(results, {})
    assert "as it did before" in smoke_test.judge(results, {site.check.url: Counts(1, 1)})[0]


@pytest.mark.parametrize(
    "html",
    [
        '<script type="module" src="/200.js?type=text/html&body=%3C!doctype html%3E"></script>',
        '<link rel="stylesheet" href="/200.css?type=Text/HTML;charset=utf-8&body=%0A%3Chtml%3E">',
        '<script src="/200.js?type=text/html&body=%EF%BB%BF%3C!-- licence --%3E"></script>',
    ],
)
def test_html_in_place_of_a_file_counts_as_missing(site: Site, html: str) -> None:
    site.html = html
    with pytest.raises(OpsError, match=r"needs /200\.\w+, which returns HTML instead"):
        smoke_test.judge(urls.check([site.check]), {})


@pytest.mark.parametrize(
    "html",
    [
        '<script src="/401.js?type=text/html&body=%3Chtml%3E"></script>',  # a login page
        '<script src="/200.php?type=text/html&body=var config = 1"></script>',  # Browsers run it.
        '<script type="text/template" src="/200.html?type=text/html&body=%3Cp%3E"></script>',
        *(f'<script src="/{status}.js"></script>' for status in (200, 302, 401, 429, 500)),
        '<script src="//cdn.invalid/404.js"></script><script src="data:,404"></script>',
        '<script nomodule src="/404.js"></script><link rel="icon" href="/404.ico"><img src=404>',
        '<!-- <script src="/404.js"></script> --><script>"<script src=/404.js>"</script>',
    ],
)
def test_only_a_missing_script_or_style_sheet_fails(site: Site, html: str) -> None:
    site.html = html
    assert smoke_test.judge(urls.check([site.check]), {}) == []


@pytest.mark.parametrize("query", ["", "?lang=de"])
@pytest.mark.parametrize(
    "html",
    [
        '<link id="theme" rel="stylesheet" href="#">',
        '<link rel="preload" as="style" href=" #dark "><script src="#"></script>',
        '<base href="/404/"><link rel="stylesheet" href="#"><link rel="stylesheet" href="?">',
        '<link rel="stylesheet" href="?#"><link rel="stylesheet" href="."><script src=/shop/#x>',
    ],
)
def test_a_placeholder_for_a_file_is_not_missing(site: Site, html: str, query: str) -> None:
    site.html = html
    check = replace(site.check, url=site.check.url + query)
    assert smoke_test.judge(urls.check([check]), {}) == []


def test_a_file_that_differs_from_the_page_only_by_its_query_is_requested(site: Site) -> None:
    site.html = '<link rel="stylesheet" href="?custom-css=1">'
    assert "needs /shop/, which returns HTML instead" in urls.check([site.check])[0].error


def test_the_page_after_a_redirect_is_loaded(site: Site) -> None:
    site.html = '<script src="404.js"></script>'
    assert "/shop/404.js" in urls.check([UrlCheck("admin", f"{site.url}/")])[0].error


def test_files_bypass_caches_and_end_at_a_rate_limit(site: Site) -> None:
    site.html = "".join(f'<script src="/{name}.js"></script>' for name in (200, 429, 404))
    urls.check([site.check])
    assert [request.path for request in site.requested] == ["/200.js", "/429.js"]
    assert all("honeydue-check" in request.args for request in site.requested)


def test_a_missing_file_excuses_only_a_missing_file(site: Site) -> None:
    def measure() -> list[urls.UrlResult]:
        return smoke_test.load_pages([site.check], smoke_test.sample_twice([site.check]))

    site.html = '<script src="/200.js"></script>'
    whole = smoke_test.count_failures(measure())
    site.html = '<script src="/404.js"></script>'
    broken = smoke_test.count_failures(measure())
    with pytest.raises(OpsError, match=r"\.next/static"):
        smoke_test.judge(measure(), whole)
    assert "as it did before" in smoke_test.judge(measure(), broken)[0]
    with pytest.raises(OpsError, match="500"):
        smoke_test.judge([replace(measure()[0], page=None, error="500")], broken)


@pytest.mark.parametrize(
    ("url", "is_requested"),
    [
        ("https://admin.myhoneydue.com/a.js", True),
        ("https://static.myhoneydue.com/a.js", True),
        ("https://admin.myhoneydue.com/docsearch.js", True),
        ("https://admin.myhoneydue.com/docs/a.js", False),
        ("https://api.myhoneydue.com/a.js", False),
        ("http://admin.myhoneydue.com/a.js", False),  # A login must not travel without TLS.
        ("https://admin.myhoneydue.com:8443/a.js", False),
    ],
)
def test_only_the_files_of_the_same_service_are_requested(url: str, is_requested: bool) -> None:
    given = settings(
        with_service("admin", hosts=["admin", "static"]),
        with_service("api", hosts=["api", "admin/docs"]),
    )
    (check,) = checks_of(given.services, ["admin.myhoneydue.com"])
    assert pages.is_routed_to_the_service(httpx.URL(url), check) == is_requested
