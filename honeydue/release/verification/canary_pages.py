"""Loads a service's pages from its canary alone, to see whether that pod has all their files.

On the public route, the old pods supply any file that the canary lacks, until they are gone. So
these requests go straight to one pod, through the API server's proxy. They pass no middleware, and
carry no login.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

import httpx
from lightkube.resources.core_v1 import Pod

from honeydue.clients.https import HEADERS
from honeydue.clients.kubernetes.client import Kubernetes, path
from honeydue.clients.kubernetes.objects import filled, is_true, name_of
from honeydue.diagnostics import pages, urls
from honeydue.diagnostics.pages import Page
from honeydue.errors import UnreachableError
from honeydue.health.urls import UrlCheck
from honeydue.local.threads import map_concurrently


class Visit(NamedTuple):
    """What one pod has responded at one URL."""

    check: UrlCheck
    was_reached: bool
    page: Page | None = None
    """None unless the response was a successful one with HTML."""


def visit_all(cluster: Kubernetes, pod: Pod, checks: Sequence[UrlCheck]) -> list[Visit]:
    """Request each URL from this pod, and the files of those that are pages."""
    return list(map_concurrently(lambda check: _visit_url(cluster, pod, check), checks))


def was_whole(cluster: Kubernetes, old_pods: Sequence[Pod], check: UrlCheck) -> bool:
    """Return True if the first old pod that can be reached serves this page with all its files."""
    for pod in old_pods:
        if not is_true(pod, "Ready"):
            continue
        visit = _visit_url(cluster, pod, check)
        if visit.was_reached:
            return visit.page is not None and not visit.page.missing
    return False


def _visit_url(cluster: Kubernetes, pod: Pod, check: UrlCheck) -> Visit:
    """Request the URL from this pod, without the login, and also its files if it is a page."""
    check = replace(check, header="")
    transport = _PodTransport(cluster, pod, check)
    try:
        with httpx.Client(transport=transport, headers=HEADERS, follow_redirects=True) as user:
            page = pages.read(user.get(check.url), check)
            if page:
                page = pages.load_files(user, page, check)
    except UnreachableError:
        return Visit(check, was_reached=False)
    except httpx.HTTPError:  # It redirects in a loop, or to another service.
        return Visit(check, was_reached=True)
    return Visit(check, was_reached=True, page=page)


@dataclass
class _PodTransport(httpx.BaseTransport):
    """Sends the requests for a service's public URLs to one of its pods, with Traefik's headers.

    Raises UnreachableError if the API server does not get through to the pod.
    """

    cluster: Kubernetes
    pod: Pod
    check: UrlCheck

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        url = request.url
        leaves_the_proxy = ".." in url.path.split("/")  # The API server would decode `%2e%2e`.
        if leaves_the_proxy or not pages.is_routed_to_the_service(url, self.check):
            raise httpx.ConnectError("the URL is not this service's")
        proxy = f"{path(Pod, name_of(self.pod))}:{self._port}/proxy"
        headers = {
            "Host": url.host,
            "User-Agent": request.headers["User-Agent"],
            "X-Forwarded-Host": url.host,
            "X-Forwarded-Proto": "https",
        }
        response = self.cluster.request_proxy(
            proxy + url.raw_path.decode(), headers, timeout=urls.RESPONSE_SECONDS
        )
        # The API server puts its own path before each link of a page, and before a redirect.
        restored = {
            name: response.headers[name].replace(proxy, "")
            for name in ("Content-Type", "Location")
            if name in response.headers
        }
        content = response.content.replace(proxy.encode(), b"")
        return httpx.Response(response.status_code, headers=restored, content=content)

    @property
    def _port(self) -> int:
        """The pod's own port, which an old pod keeps while the setting changes."""
        for container in filled(self.pod.spec).containers:
            for port in container.ports or ():
                if port.name == "http":
                    return port.containerPort
        raise UnreachableError(f"{name_of(self.pod)} has no port named http")
