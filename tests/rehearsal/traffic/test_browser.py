"""The gateway lets a browser use the rehearsal at localhost, and never sends it to production."""

from __future__ import annotations

from typing import Any, Final

from werkzeug.test import Client
from werkzeug.wrappers import Request, Response

from rehearsal.traffic.browser import BrowserGateway, local_urls

SITE, LOCAL = "https://admin.example.com", "http://admin.localhost:8080"
STATE: Final = {
    "zones": {"1": {"name": "example.com"}},
    "records": {
        "1": {"name": "admin.example.com", "type": "A", "proxied": True},
        "2": {"name": "example.com", "type": "A", "proxied": True},
        "3": {"name": "example.com", "type": "MX", "proxied": False},
        "4": {"name": "s1._domainkey.example.com", "type": "TXT", "proxied": False},
        "5": {"name": "bounces.example.com", "type": "CNAME", "proxied": False},
        "6": {"name": "mail.example.com", "type": "A", "proxied": False},
    },
}


def browser(response: Response, received: list[Request]) -> Client:
    """Return a client of a gateway whose application always sends this response."""

    def application(request: Request) -> Response:
        received.append(request)
        return response

    edge: Any = Request.application(application)
    return Client(BrowserGateway(edge, lambda: STATE, 8080))


def test_a_login_passes_the_csrf_check_and_keeps_its_cookie_and_its_host() -> None:
    received: list[Request] = []
    cookie = "user=anna; Domain=example.com; Secure; HttpOnly"
    redirect = Response("", 303, {"Location": f"{SITE}/home", "Set-Cookie": cookie})
    headers = {"Origin": LOCAL, "Referer": f"{LOCAL}/login"}
    response = browser(redirect, received).post("/login", LOCAL, headers=headers, data="anna")
    (request,) = received
    assert (request.host, request.get_data()) == ("admin.example.com", b"anna")
    assert (request.origin, request.referrer) == (SITE, f"{SITE}/login")
    assert response.headers["Location"] == f"{LOCAL}/home"
    assert response.headers["Set-Cookie"] == "user=anna; Secure; HttpOnly"


def test_only_links_to_the_rehearsals_hosts_are_rewritten() -> None:
    page = Response(f"{SITE}/a https://example.com https://example.com.test", mimetype="text/html")
    response = browser(page, []).get("/", LOCAL)
    assert response.text == f"{LOCAL}/a http://localhost:8080 https://example.com.test"
    assert response.content_length == len(response.data)


def test_a_host_without_a_dns_record_is_not_forwarded() -> None:
    received: list[Request] = []
    response = browser(Response(), received).get("/", "http://shop.localhost:8080")
    assert (response.status_code, received) == (404, [])
    assert LOCAL in response.text


def test_the_names_of_mail_records_are_not_offered_as_sites() -> None:
    assert list(local_urls(STATE, 8080)) == ["admin.example.com", "example.com"]
