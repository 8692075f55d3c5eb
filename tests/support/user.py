"""A simulated user of the site."""

from __future__ import annotations

import re
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import cycle
from typing import Final, NamedTuple

import httpx

from rehearsal import serve
from rehearsal.home import Home
from tests.support.operator import Operator

TIMEOUT_SECONDS: Final = 300.0  # Only a stalled machine needs more than a few seconds.


@contextmanager
def repeating(action: Callable[[], object], *, pause: float) -> Iterator[None]:
    """Repeat the action in a thread while the block runs. `pause`: in seconds."""
    over = threading.Event()

    def repeat() -> None:
        while not over.wait(pause):
            action()

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()


class Visit(NamedTuple):
    files: tuple[str, ...]
    """The page's script and style sheet, whose names differ in each build."""
    statuses: list[int]
    """Of the page, and then of each file."""

    @property
    def is_whole(self) -> bool:
        return self.statuses == [200, 200, 200]


class User:
    """Sends requests directly to the fake Cloudflare, because these hosts are not in DNS."""

    def __init__(self, operator: Operator) -> None:
        edge = serve.addresses(Home(operator.home))["HONEYDUE_EDGE"]
        self.address, ca_file = edge.split(",")
        self._trusting = ssl.create_default_context(cafile=ca_file)
        self._clients = cycle([f"127.0.0.{number}" for number in range(1, 6)])

        self.reminders: list[str] = []
        """The IDs of the reminders that the API has accepted."""

    def request(
        self, host: str, method: str = "GET", path: str = "/", **headers: str
    ) -> httpx.Response:
        """Send a request. Successive ones come from different clients."""
        transport = httpx.HTTPTransport(verify=self._trusting, local_address=next(self._clients))
        with httpx.Client(transport=transport, trust_env=False, timeout=TIMEOUT_SECONDS) as client:
            return client.request(
                method,
                f"https://{self.address}{path}",
                headers={"Host": host, **headers},
                extensions={"sni_hostname": host},
            )

    def browser(self, host: str) -> httpx.Client:
        """Return a client for this host that keeps cookies."""

        def name(request: httpx.Request) -> None:
            request.extensions = {**request.extensions, "sni_hostname": host}

        return httpx.Client(
            base_url=f"https://{self.address}",
            headers={"Host": host},
            event_hooks={"request": [name]},
            verify=self._trusting,
            trust_env=False,
            timeout=TIMEOUT_SECONDS,
        )

    @contextmanager
    def requesting_continuously(
        self, *paths: str, **headers: str
    ) -> Iterator[list[tuple[str, int]]]:
        """Send requests while the block runs. Yield a growing list of (time and host, status).

        `paths` are additional API paths to request.
        """
        responses: list[tuple[str, int]] = []

        def send_requests() -> None:
            delay = 15 * (len(self.reminders) % 2)
            api = self.request("api.honeydue.test", "POST", f"/api/reminders?in={delay}s")
            self.reminders.append(api.text)
            more = [self.request("api.honeydue.test", "GET", path) for path in paths]
            for response in (api, *more, self.request("admin.honeydue.test", **headers)):
                host = response.request.headers["Host"]
                responses.append((f"{time.strftime('%H:%M:%S')} {host}", response.status_code))

        with repeating(send_requests, pause=0.2):
            yield responses

    @contextmanager
    def requesting(
        self, paths: list[str], *, per_second: float, host: str = "api.honeydue.test"
    ) -> Iterator[list[int]]:
        """Request these paths in turn, as independent users who each wait for ten seconds.

        Yield the list that collects the statuses, with 0 for a timeout.
        """
        statuses: list[int] = []
        turns = cycle(paths)

        def request(path: str) -> None:
            try:
                statuses.append(browser.get(path, timeout=10).status_code)
            except httpx.TransportError:
                statuses.append(0)

        with (
            self.browser(host) as browser,
            ThreadPoolExecutor(100) as pool,
            repeating(lambda: pool.submit(request, next(turns)), pause=1 / per_second),
        ):
            yield statuses

    @contextmanager
    def loading_pages(self, host: str = "admin.honeydue.test") -> Iterator[list[Visit]]:
        """Load the home page and then its files, one visit after another, while the block runs."""
        visits: list[Visit] = []

        def visit() -> None:
            page = browser.get("/")
            files = tuple(re.findall(r'(?:src|href)="(.*?)"', page.text))
            responses = [page, *map(browser.get, files)]
            visits.append(Visit(files, [response.status_code for response in responses]))

        with self.browser(host) as browser, repeating(visit, pause=0.4):
            yield visits

    def statuses(
        self, times: int = 3, host: str = "api.honeydue.test", path: str = "/"
    ) -> set[int]:
        """Return the statuses of several requests, which the edge spreads across the nodes."""
        return {self.request(host, path=path).status_code for _ in range(times)}

    def soon(self, met: Callable[[], bool]) -> None:
        limit = time.monotonic() + TIMEOUT_SECONDS
        while not met():
            assert time.monotonic() < limit
            time.sleep(0.1)
