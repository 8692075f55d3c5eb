"""K3s's releases, from where its own installer gets them. HONEYDUE_K3S names another server."""

from __future__ import annotations

import os
import re
from datetime import date
from urllib.parse import quote, unquote

import httpx

from honeydue.clients.https import HEADERS
from honeydue.clients.waiting import waiting_for
from honeydue.config.versions import K3S_NEWEST_ON, K3S_PATTERN, SUPPORTED_UNTIL
from honeydue.errors import OpsError, UnreachableError
from honeydue.k3s.releases import CARRIED, K3s, minor, numbers
from ops.terminal import say


def newest(channel: str, *known: K3s) -> K3s:
    """`channel`: "v1.36", or a whole version. The result is not older than the releases
    of that channel that are `known` or that this program carries."""
    fitting = [
        release
        for release in (CARRIED, *known)
        if channel in (release.version, release.version.rpartition(".")[0])
    ]
    try:
        fitting.insert(0, published(channel if "+" in channel else _version_of(channel)))
    except UnreachableError as error:
        if not fitting:
            raise
        days = (date.today() - K3S_NEWEST_ON).days
        say(f"{error.what}. This program carries {CARRIED.version}, of {days} days ago.", "yellow")
    latest = max(fitting, key=lambda release: numbers(release.version))
    if f"v1.{minor(latest.version)}" not in SUPPORTED_UNTIL:
        say(
            f"K3s {latest.version} was not tried with this program: begin with a staging.", "yellow"
        )
    return latest


def newest_tried() -> K3s:
    """The newest patch of the newest minor version that this program was tried with."""
    return newest(max(SUPPORTED_UNTIL, key=minor))


def verify(k3s: K3s) -> None:
    """Before a node is deleted. A new one must be able to download K3s, and with another checksum
    it would refuse its binary for ever."""
    if k3s != (right := published(k3s.version)):
        what = f"honeydue:k3s does not have the checksum that K3s publishes for {k3s.version}"
        raise OpsError(what, f"pulumi config set --plaintext honeydue:k3s {right}")


def published(version: str) -> K3s:
    """The release with the checksum that K3s publishes. Raises OpsError."""
    path = f"/k3s-io/k3s/releases/download/{quote(version)}/sha256sum-amd64.txt"
    checksum = re.search(r"(?m)^([0-9a-f]{64}) +k3s$", _get("github.com", path, follow=True).text)
    if not checksum:
        raise OpsError(f"K3s publishes no checksum for {version}", "take another release")
    return K3s(version, checksum[1])


def _version_of(channel: str) -> str:
    page = _get("update.k3s.io", f"/v1-release/channels/{channel}").headers.get("location", "")
    version = unquote(page).rpartition("/")[2]
    if not re.fullmatch(K3S_PATTERN, version):
        what = f"K3s has no release {channel}"
        raise OpsError(what, "take one of https://github.com/k3s-io/k3s/releases")
    return version


@waiting_for("the list of K3s's releases")
def _get(host: str, path: str, *, follow: bool = False) -> httpx.Response:
    url = os.environ.get("HONEYDUE_K3S", f"https://{host}") + path
    try:
        answer = httpx.get(url, headers=HEADERS, follow_redirects=follow, timeout=10)
        if answer.is_error and answer.status_code != 404:
            answer.raise_for_status()
    except httpx.HTTPError:
        raise UnreachableError(f"{host} does not answer", "try again later") from None
    return answer
