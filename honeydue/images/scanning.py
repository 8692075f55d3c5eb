"""Scans a pushed image for critical vulnerabilities with trivy."""

from __future__ import annotations

import os
import re
import sys

from honeydue.images.request import READER
from honeydue.images.tools import VULNERABLE, BuildError, run


def scan(image: str, *, must_pass: bool) -> str:
    """Scan the image for critical vulnerabilities with trivy, and return a warning or "".

    Raises BuildError if a vulnerability has a fix, or if the scan cannot run. Without `must_pass`,
    both cause only a warning.
    """
    print(f"scanning {image}", file=sys.stderr, flush=True)
    try:
        trivy(image)
    except BuildError as failed:
        found = ", ".join(dict.fromkeys(re.findall(r"\b(?:CVE|GHSA)-[\w-]+", failed.output)))
        if not must_pass:
            return (
                f"{image} did not pass the vulnerability scan, and will be used anyway. {found}"
            ).strip()
        if failed.tool or not failed.output:  # The scan itself has failed.
            raise
        trivy(image, "--ignore-unfixed")
        return f"{image} has critical vulnerabilities for which no fix exists yet: {found}"
    return ""


def trivy(image: str, *options: str) -> None:
    run("trivy", "image", "--image-src", "remote", "--scanners", "vuln", "--severity", "CRITICAL",
        "--exit-code", str(VULNERABLE), "--ignorefile", "honeydue/trivyignore.yaml",
        "--no-progress", *options, image,
        DOCKER_AUTH_CONFIG=os.environ[READER])  # fmt: skip
