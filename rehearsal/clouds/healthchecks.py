"""A fake of Healthchecks' ping API (https://healthchecks.io/docs/http_api/).

It stores each ping. It does not detect missing pings, and sends no notifications.
"""

import json
import re
import time
from pathlib import Path
from typing import Any, Final, NamedTuple

from werkzeug.wrappers import Request, Response

HOST: Final = "hc-ping.com"
CHECKS: Final = {
    "00000000-0000-4000-8000-000000000001": "urgent",
    "00000000-0000-4000-8000-000000000002": "warning",
}
_PINGS_PER_MINUTE: Final = 5
_BODY_BYTES: Final = 10_000


class Ping(NamedTuple):
    time: float
    check: str
    is_success: bool
    text: str


class FakeHealthchecks:
    """A fake healthchecks.io (WSGI) that records the pings it receives in `directory`."""

    def __init__(self, directory: Path) -> None:
        self._file = directory / "healthchecks.jsonl"

    def pings(self, check: str, since: float = 0) -> list[Ping]:
        lines = self._file.read_text().splitlines() if self._file.exists() else []
        pings = (Ping(*json.loads(line)) for line in lines)
        return [ping for ping in pings if ping.check == check and ping.time >= since]

    def __call__(self, environ: Any, start: Any) -> Any:
        return self._respond(Request(environ))(environ, start)

    def _respond(self, request: Request) -> Response:
        if not (path := re.fullmatch(r"/([0-9a-f-]{36})(/fail)?", request.path)):
            return Response("invalid url format", 400)
        if not (check := CHECKS.get(path[1])):
            return Response("OK (not found)")
        if len(self.pings(check, since=time.time() - 60)) >= _PINGS_PER_MINUTE:
            return Response("OK (rate limited)")
        text = request.get_data()[:_BODY_BYTES].decode(errors="replace")
        with self._file.open("a") as file:
            file.write(json.dumps(Ping(time.time(), check, not path[2], text)) + "\n")
        return Response("OK")
