"""Serves the rehearsal's sites to a browser. Needs no root access, /etc/hosts entry or trusted CA.

    http://admin.localhost:PORT  ↔  https://admin.example.com

Requests take the usual path through the fake Cloudflare proxy and the real Traefik. URLs are
translated in both directions, so that no redirect or link points to the real production.
"""

import re
from collections.abc import Callable, Iterable
from typing import Any, Final

from werkzeug.wrappers import Request, Response

from rehearsal.traffic.edge import CloudflareProxy, State

_TEXT: Final = re.compile(r"^text/|javascript|json|xml")


def local_urls(state: State, port: int) -> dict[str, str]:
    """Return the loopback URL of each host that the fake Cloudflare proxies.

    The zone's other records, such as those for mail, belong to no site.
    """
    (zone,) = (zone["name"] for zone in state["zones"].values())
    hosts = sorted({record["name"] for record in state["records"].values() if record["proxied"]})
    return {host: f"http://{host.removesuffix(zone)}localhost:{port}" for host in hosts}


class BrowserGateway:
    """A WSGI application that forwards `*.localhost` requests to the fake Cloudflare proxy.

    `state` returns the fake Cloudflare's data, whose DNS records determine the available hosts.
    """

    def __init__(self, edge: CloudflareProxy, state: Callable[[], State], port: int) -> None:
        self._edge = edge
        self._state = state
        self._port = port

    def __call__(self, environ: Any, start: Any) -> Iterable[bytes]:
        urls = local_urls(self._state(), self._port)
        hosts = {url: host for host, url in urls.items()}
        if not (host := hosts.get(f"http://{Request(environ).host}")):
            text = "\n".join(["The rehearsal serves:", *hosts, ""])
            return Response(text, 404)(environ, start)
        forwarded = environ | {"HTTP_HOST": host, "HTTP_ACCEPT_ENCODING": "identity"}
        public = {url: f"https://{name}" for url, name in hosts.items()}
        for header in environ.keys() & {"HTTP_ORIGIN", "HTTP_REFERER"}:  # for CSRF checks
            forwarded[header] = _translate(environ[header], public)
        response = Response.from_app(self._edge, forwarded, buffered=True)
        return _localize(response, {name: url for url, name in public.items()})(environ, start)


def _localize(response: Response, urls: dict[str, str]) -> Response:
    headers = [
        (name, _cookie(text) if name.lower() == "set-cookie" else _translate(text, urls))
        for name, text in response.headers
    ]
    body = response.get_data()
    if _TEXT.search(response.mimetype or "") and not response.content_encoding:
        body = _translate(body.decode("latin-1"), urls).encode("latin-1")
    return Response(body, response.status, headers)


def _translate(text: str, urls: dict[str, str]) -> str:
    return re.sub(r"https?://[\w.-]+(:\d+)?", lambda origin: urls.get(origin[0], origin[0]), text)


def _cookie(header: str) -> str:
    """Remove the `Domain` attribute from a Set-Cookie header, so the cookie works on localhost.

    `Secure` is kept, because Chrome and Firefox treat localhost as a secure origin.
    """
    return re.sub(r"(?i);\s*domain=[^;]*", "", header)
