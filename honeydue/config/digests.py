"""The digests of images that were built: `honeydue:images`, and each record of a release.

    api/237c6b8/5d41402abc: sha256:…

The key is the row, the commit, and the fingerprint of the row's `build`. An image whose key is
known is not built again.
"""

from __future__ import annotations

from honeydue.config.services import Build

Digests = dict[str, str]


def key(row: str, build: Build) -> str:
    """`build`: complete, as `Settings.builds` has it."""
    return f"{row}/{build.commit}/{build.fingerprint(row)}"
