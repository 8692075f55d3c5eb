"""K3s releases: allowed upgrade paths and end-of-life dates."""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass
from datetime import date
from typing import Final

from honeydue import health, suggest
from honeydue.config import versions
from honeydue.errors import NodeError


@dataclass(frozen=True)
class K3s:
    """A K3s version, with the checksum of its amd64 binary."""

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
    """Return the numeric components of a version, for use as a sort key."""
    return [int(number) for number in re.findall(r"\d+", version)]


def minor(version: str) -> int:
    """Return the minor version, such as 34 for `v1.34.6+k3s1`."""
    return numbers(version)[1]


def check_step(running: Collection[str], wanted: str) -> None:
    """Raise NodeError unless K3s version `wanted` is compatible with the nodes' current versions.

    Kubernetes can be upgraded by only one minor version at a time. A downgrade to an earlier minor
    version is rejected, because an older etcd cannot read newer data.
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
        why = f"too far ahead of {oldest}"
    else:
        return
    raise NodeError(
        f"K3s {wanted} is {why}, which the cluster runs: upgrade one minor version at a time",
        suggest.ops(f"nodes upgrade v1.{allowed}"),
    )


def end_of_life_warning(version: str, today: date | None = None) -> str:
    """Return a warning if this version no longer receives security fixes, otherwise "".

    Dates that are not in SUPPORTED_UNTIL are extrapolated at four months per minor version.
    """
    end = health.end_of_life(minor(version), versions.SUPPORTED_UNTIL)
    if (today or date.today()) <= end:
        return ""
    since = versions.SUPPORTED_UNTIL.get(f"v1.{minor(version)}", f"about {end:%B %Y}")
    return f"K3s v1.{minor(version)} has received no security fixes since {since}"
