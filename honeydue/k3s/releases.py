"""Releases of K3s: which one may follow another, and how long each gets security fixes."""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass
from datetime import date
from typing import Final

from honeydue import health
from honeydue.config import versions
from honeydue.errors import NodeError


@dataclass(frozen=True)
class K3s:
    """A release, with the checksum of its binary for amd64."""

    version: str
    sha256: str

    @staticmethod
    def read(setting: str) -> K3s:
        version, _, sha256 = setting.partition("@sha256:")
        return K3s(version, sha256)

    def __str__(self) -> str:
        return f"{self.version}@sha256:{self.sha256}"


CARRIED: Final = K3s.read(versions.K3S)


def numbers(version: str) -> list[int]:
    """The numbers in a version, by which versions are compared."""
    return [int(number) for number in re.findall(r"\d+", version)]


def minor(version: str) -> int:
    """`v1.34.6+k3s1` → 34."""
    return numbers(version)[1]


def check_step(running: Collection[str], wanted: str) -> None:
    """Raises NodeError unless a node may get `wanted` while these versions run.

    Kubernetes supports one minor version at a time, and an older etcd cannot read newer data.
    """
    if not running:
        return
    oldest = min(running, key=numbers)
    newest = max(running, key=numbers)
    if minor(wanted) < minor(newest):
        allowed = minor(newest)
        why = f"older than {newest}"
    elif minor(wanted) > minor(oldest) + 1:
        allowed = minor(oldest) + 1
        why = f"too far from {oldest}"
    else:
        return
    raise NodeError(
        f"K3s {wanted} is {why}, which runs: a cluster takes one minor version at a time",
        f"ops nodes upgrade v1.{allowed}",
    )


def end_of_life_warning(version: str, today: date | None = None) -> str:
    """Says since when this version gets no fixes; "" while it does. Beyond our table, a minor
    version ends every four months."""
    end = health.end_of_life(minor(version), versions.SUPPORTED_UNTIL)
    if (today or date.today()) <= end:
        return ""
    since = versions.SUPPORTED_UNTIL.get(f"v1.{minor(version)}", f"about {end:%B %Y}")
    return f"K3s v1.{minor(version)} gets no more security fixes since {since}"
