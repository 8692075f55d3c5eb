"""The result of a health rule, for deploys, `ops status` and the alerts."""

from collections.abc import Sequence
from dataclasses import KW_ONLY, dataclass
from enum import IntEnum, auto
from functools import partial
from typing import Any, Final, NamedTuple

from honeydue.advice import FixField, format_fix, parse_fix

ANYTHING: Final = "*"


class Kind(IntEnum):
    """What a finding is about, in causal order: each kind can explain those after it.

    release/report/next_steps.py chooses the fix for the kinds that have none of their own.
    """

    ACCESS = auto()
    """This machine cannot reach Pulumi's backend or the cluster."""
    STATE = auto()
    SERVER = auto()
    """A server is lost or powered off, or the cluster is incomplete. It has no fix of its own."""
    NODE = auto()
    MOVE = auto()
    """The cluster with the users is stopped, probably by an interrupted move."""
    DEPENDENCY = auto()
    """The rank of a POD or RELEASE finding about Redis or Traefik."""
    UNFINISHED = auto()
    """A run has failed or was interrupted. It has no fix of its own."""
    DRIFT = auto()
    """Production differs from Pulumi's state. It has no fix of its own."""
    POD = auto()
    """The platform cannot run a service, for example because its image cannot be pulled."""
    RELEASE = auto()
    """A service's own code or settings fail. It has no fix of its own."""
    ROUTE = auto()
    """A public URL reaches no pod. It has no fix of its own."""
    OTHER = auto()
    """A problem that neither explains another, nor is explained by one."""
    STOPPED = auto()
    """The settings keep a public service stopped."""


@dataclass(frozen=True, order=True)
class Finding:
    """One problem with a service, node or URL. Its text never contains a secret."""

    about: str
    symptom: str  # like a Kubernetes reason
    cause: str
    fix: FixField = FixField()
    critical: bool = True
    """Users or data are at risk. The heartbeat then raises the urgent alert."""
    hides: str = ""
    """If a measurement has failed, the subject whose problems may have gone unseen, or ANYTHING."""
    _: KW_ONLY
    message: str = ""  # the evidence, such as Kubernetes's own message
    permanent: bool = False  # waiting will not help
    unknown: bool = False  # the check itself could not run
    kind: Kind = Kind.OTHER
    service: str = ""  # the affected service, for the kinds POD and RELEASE
    pods: tuple[str, ...] = ()
    log: tuple[str, ...] = ()  # the last lines of the first pod

    def to_log(self) -> list[Any]:
        """Return the six fields that the heartbeat logs, and that every version of `ops` reads."""
        fix = format_fix(self.fix)
        return [self.about, self.symptom, self.cause, fix, self.critical, self.hides]

    @staticmethod
    def from_log(fields: Sequence[Any]) -> "Finding":
        """Undo `to_log`. Raises ValueError for another number of fields."""
        about, symptom, cause, fix, critical, hides = fields
        return Finding(about, symptom, cause, parse_fix(fix), critical, hides)

    @property
    def title(self) -> str:
        many = f" ({len(self.pods)} pods)" if len(self.pods) > 1 else ""
        return f"{self.about}: {self.symptom}{many}"


warning_about: Final = partial(Finding, critical=False)
"""Creates a finding that puts neither users nor data at risk."""


class Fact(NamedTuple):
    """A line in the overview of `ops status`, such as `database   saved 5 h ago`."""

    name: str
    text: str
