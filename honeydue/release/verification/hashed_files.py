"""Finds the hashed files of a service's pages that its `assets` do not cover.

Only the pods of one version have such a file, so its page can break while two versions serve.
"""

import re
from collections.abc import Iterable
from typing import Final

import httpx

from honeydue.config.models import services
from honeydue.config.models.services import NEXT_STATIC, Route, Services

_HASH: Final = re.compile(
    r"""
      (?<![0-9A-Za-z]) (?=[a-f]*[0-9]) [0-9a-f]{8,} (?![0-9A-Za-z])  # main.3f2a1b9c.js (webpack)
    | [-.]                     # index-DiwrgTda.js (Vite), but not jquery-Carousel.js
      (?![A-Z][a-z]{7}) (?=[\w-]{0,7}[A-Z]) [\w-]{8}
      \. (m?js|css) $
    """,
    re.VERBOSE,
)
_FOLDER: Final = re.compile(r"(/[\w.~-]+)*")
"""Matches as much of a path as `assets` accepts."""
ROOT: Final = "/"
"""The folder of a file that `assets` cannot cover, because the pages are there too."""


def find_folders_outside_assets(
    declared: Services, urls: Iterable[str]
) -> dict[str, tuple[str, ...]]:
    """Return the folders of these files that each service should add to its `assets`."""
    folders: dict[str, set[str]] = {}
    for url in map(httpx.URL, urls):
        name = services.service_for(declared, url.host, url.path)
        if not name or declared[name].singleton:  # Two versions of a singleton never serve at once.
            continue
        if services.is_for_assets(Route(url.host, url.path, name), declared):
            continue
        prefixes = [
            route.path.rstrip("/")
            for route in declared[name].routes
            if route.host == url.host and services.is_under(url.path, route.path)
        ]
        if folder := _find_hashed_folder(url.path.removeprefix(max(prefixes, key=len))):
            folders.setdefault(name, set()).add(folder)
    return {name: tuple(sorted(found)) for name, found in folders.items()}


def _find_hashed_folder(path: str) -> str:
    """Return the folder above the hash in a file's path, or "" if the path has no hash."""
    base_path, is_next_js, _ = path.partition(f"{NEXT_STATIC}/")
    if is_next_js:
        folder = base_path + NEXT_STATIC
    elif found := _HASH.search(path):
        folder = path[: found.start()].rpartition("/")[0]
    else:
        return ""
    accepted = _FOLDER.match(folder)
    return (accepted and accepted[0]) or ROOT
