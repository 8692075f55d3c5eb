"""Warnings about what will expire soon, such as a certificate or a K3s version's support."""

import re
from collections.abc import Iterable, Iterator, Mapping
from datetime import date, datetime, timedelta
from typing import Final, NamedTuple

from honeydue import suggest
from honeydue.health.findings import Finding, warning_about
from honeydue.health.objects import Json

NOTICE: Final = timedelta(days=45)


class Expiry(NamedTuple):
    about: str
    day: str  # 2029-11-01
    fix: str


def warn_of_expiries(expiries: Iterable[Expiry], now: datetime) -> Iterator[Finding]:
    """Yield a warning for each item that has expired, or will within the NOTICE period."""
    for expiry in expiries:
        left = date.fromisoformat(expiry.day) - now.date()
        if left <= NOTICE:
            symptom = "expiring" if left >= timedelta() else "expired"
            cause = f"its expiry date is {expiry.day}"
            yield warning_about(expiry.about, symptom, cause, expiry.fix)


class Reminder(NamedTuple):
    day: str  # from which it is a warning
    about: str
    symptom: str
    cause: str
    fix: str


def warn_of_due_reminders(reminders: Iterable[Reminder], now: datetime) -> list[Finding]:
    return [
        warning_about(about, symptom, cause, fix)
        for day, about, symptom, cause, fix in reminders
        if day <= str(now.date())
    ]


def end_of_life(minor: int, known: Mapping[str, str]) -> date:
    """Return the last day of security fixes for Kubernetes 1.`minor`.

    `known` maps versions such as `v1.36` to their end-of-life dates. Other versions are
    extrapolated at four months each.
    """
    days = {int(version.partition(".")[2]): day for version, day in known.items()}
    nearest = min(days, key=lambda other: abs(other - minor))
    return date.fromisoformat(days[nearest]) + (minor - nearest) * timedelta(days=122)


def k3s_expiry(nodes: Iterable[Json], known: Mapping[str, str]) -> Iterator[Expiry]:
    """Yield one `Expiry` for the oldest K3s version on these nodes, if any reports its version."""
    versions = [node["status"].get("nodeInfo", {}).get("kubeletVersion", "") for node in nodes]
    if minors := [int(minor) for minor in re.findall(r"\bv1\.(\d\d)\.", " ".join(versions))]:
        day = end_of_life(min(minors), known)
        fix = suggest.ops(f"nodes upgrade v1.{min(minors) + 1}")
        yield Expiry(f"security support for K3s v1.{min(minors)}", str(day), fix)
