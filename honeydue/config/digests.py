"""The digests of images that were built: `honeydue:images`, and the stack's output `digests`.

    api/237c6b8/5d41402abc: sha256:…

The key is the row, the commit, and the fingerprint of the row's `build`. An image whose key is
known is not built again.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from honeydue.config.services import Build

Digests = dict[str, str]


def key(row: str, build: Build) -> str:
    """`build`: complete, as `Settings.builds` has it."""
    return f"{row}/{build.commit}/{build.fingerprint(row)}"


def commit_of(key: str) -> str:
    return key.split("/")[1]


def of_setting(images: Mapping[str, Any] | None) -> Digests:
    """Also reads the form of version 1.0, with one `commit` and one `build` for all rows."""
    digests = dict(images or {})
    if "commit" not in digests:
        return digests
    source = f"{digests.pop('commit')}/{digests.pop('build', '')}"
    return {row if "/" in str(row) else f"{row}/{source}": digests[row] for row in digests}


def of_outputs(outputs: Mapping[str, Any]) -> Digests:
    """Also reads the outputs of version 1.0."""
    if "digests" in outputs:
        return dict(outputs["digests"])
    digests = {row: image.partition("@")[2] for row, image in outputs.get("images", {}).items()}
    return of_setting(
        {"commit": outputs.get("release"), "build": outputs.get("build", ""), **digests}
    )
