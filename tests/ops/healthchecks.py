"""Healthchecks as far as `ops watch` uses it (its hc/api/urls.py and views.py).

A report without a path says that all is well, `/fail` sends a message at once, and `/log` changes
nothing. A new check raises no alarm by silence. Any other address is refused.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

from werkzeug.wrappers import Request, Response

from rehearsal.clouds.http import Listener

CHECK: Final = "/ping/ae33b7fe-a034-4c28-8648-dbe8bef83450"


class Healthchecks:
    def __init__(self) -> None:
        self.url = ""
        self.reports: list[tuple[str, str]] = []
        """Signal and text of each report."""

    @property
    def is_new(self) -> bool:
        return all(signal == "/log" for signal, _ in self.reports)

    def __call__(self, environ: Any, start: Any) -> Any:
        request = Request(environ)
        signal = request.path.removeprefix(CHECK)
        if signal not in ("", "/", "/fail", "/log"):
            return Response("not found", status=404)(environ, start)
        self.reports.append((signal, request.get_data()[:10_000].decode()))
        return Response("OK")(environ, start)


@contextmanager
def healthchecks() -> Iterator[Healthchecks]:
    service = Healthchecks()
    listener = Listener(service).start()
    service.url = listener.url + CHECK
    yield service
    listener.stop()
