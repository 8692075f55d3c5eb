"""Faults, such as crashes, that can be injected into simulated pods.

A fault is declared in the application's source, so rolling back to an earlier commit removes it.

A service crashes if its source contains `panic(`. A line such as `// rehearsal: slow 90` selects
one of KINDS. The fake `docker` in rehearsal/images.py records the fault by image digest.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from rehearsal.home import Home

KINDS: Final[Mapping[str, str]] = {
    "ok": "no fault is simulated",
    "pull-fails": "the image cannot be pulled",
    "crashes": "the container exits with code 1 soon after each start",
    "exits": "the container becomes ready, then exits with code 1 after the given delay",
    "never-ready": "the readiness probe always returns 503",
    "answers-500": "every path except the health check and the home page returns 500",
    "answers-401": "every path except the health check and the home page returns 401",
    "fails-logged-in": "every request with an Authorization header returns 500",
    "redirects": "every path except the health check and the home page redirects to the home page",
    "hangs": "every path except the health check and the home page never responds",
    "lacks-assets": "admin's page loads, but its script and its style sheet return 404",
    "slow": "the startup probe fails for the given number of seconds, and each Job takes that long",
    "job-fails": "the service's Jobs, such as its migration, exit with code 1",
}
HANGS: Final = -1
FAILS_LOGGED_IN: Final = -2
LACKS_ASSETS: Final = -3
STATUSES: Final = {
    "answers-500": 500,
    "answers-401": 401,
    "redirects": 302,
    "hangs": HANGS,
    "fails-logged-in": FAILS_LOGGED_IN,
    "lacks-assets": LACKS_ASSETS,
}
"""What the faults that only requests can reveal respond with."""


@dataclass(frozen=True)
class ImageFault:
    kind: str = "ok"
    seconds: float = 0.0


def failure_of(home: Home, image: str) -> ImageFault:
    file = home.clouds / "images" / f"{image.partition('@')[2]}.failure"
    if not file.exists():
        return ImageFault()
    match file.read_text().split():
        case ["panic(", *_]:
            return ImageFault("crashes")
        case ["rehearsal:", kind, *seconds]:
            return ImageFault(kind, float(seconds[0]) if seconds else 60)
    return ImageFault()
