"""What is wrong with a pretended image. It follows from the commit, so a rollback ends it.

A service crashes when its source has `panic(`. A line `// rehearsal: slow 90` plays any of KINDS.
The `docker` of rehearsal/images.py writes that down for the image's digest.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from rehearsal.home import Home

KINDS: Final[Mapping[str, str]] = {
    "ok": "it works",
    "pull-fails": "the registry has no such image",
    "crashes": "it ends with exit code 1 soon after each start",
    "exits": "it is ready, and exits with code 1 after SECONDS",
    "never-ready": "its readiness probe answers 503 for ever",
    "answers-500": "its health check and its first page work, and all else answers 500",
    "slow": "its startup probe fails for SECONDS, and a Job of it takes as long",
    "job-fails": "a Job of it, such as its migration, ends with exit code 1",
}


@dataclass(frozen=True)
class ImageFault:
    kind: str = "ok"
    seconds: float = 0.0


def failure_of(home: Home, image: str) -> ImageFault:
    file = home.clouds / "images" / f"{image.partition('@')[2]}.failure"
    match file.read_text().split() if file.exists() else []:
        case ["panic(", *_]:
            return ImageFault("crashes")
        case ["rehearsal:", kind, *seconds]:
            return ImageFault(kind, float(seconds[0]) if seconds else 60)
    return ImageFault()
