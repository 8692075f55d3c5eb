"""Routes this process's HTTP requests to fake APIs by host name, without sockets or threads.

The clients use their real URLs. A host without a fake is unreachable.
"""

from __future__ import annotations

import io
import socket
from collections.abc import Callable, Mapping
from typing import Any
from urllib.parse import urlsplit

import httpx
import httpx2
import pytest
import requests
from werkzeug.test import Client, TestResponse


class FakeNetwork:
    def __init__(self) -> None:
        self.apps: dict[str, Any] = {}
        """The WSGI application of each host. Remove one to simulate an outage."""
        self.kubernetes: Callable[[httpx2.Request], httpx2.Response] = _refuse
        """Handles the requests to port 6443 of any host."""

    def install(self, monkeypatch: pytest.MonkeyPatch) -> None:
        def with_httpx(_: object, request: httpx.Request) -> httpx.Response:
            if request.url.host not in self.apps:
                raise httpx.ConnectError("connection refused")
            reply = self._send(request.method, str(request.url), request.headers, request.read())
            return httpx.Response(
                reply.status_code, headers=list(reply.headers), content=reply.data
            )

        def with_requests(_: object, request: Any, **__: object) -> requests.Response:
            if urlsplit(request.url).hostname not in self.apps:
                raise requests.ConnectionError("connection refused")
            reply = self._send(request.method, request.url, request.headers, request.body)
            response = requests.Response()
            response.status_code = reply.status_code
            response.headers.update(reply.headers)
            response.raw = io.BytesIO(reply.data)
            return response

        resolve = socket.getaddrinfo
        monkeypatch.setattr(
            socket, "getaddrinfo", lambda _, *rest, **more: resolve("127.0.0.1", *rest, **more)
        )
        monkeypatch.setattr(httpx.HTTPTransport, "handle_request", with_httpx)
        monkeypatch.setattr(requests.Session, "send", with_requests)
        monkeypatch.setattr(
            httpx2.HTTPTransport, "handle_request", lambda _, request: self.kubernetes(request)
        )

    def _send(self, method: str, url: str, headers: Mapping[str, str], body: Any) -> TestResponse:
        parts = urlsplit(url)
        return Client(self.apps[str(parts.hostname)], use_cookies=False).open(
            parts.path,
            base_url=f"{parts.scheme}://{parts.netloc}",
            query_string=parts.query,
            method=method,
            headers=dict(headers),
            data=body,
        )


def _refuse(_: httpx2.Request) -> httpx2.Response:
    raise httpx2.ConnectError("connection refused")
