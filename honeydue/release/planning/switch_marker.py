"""The marker of an unfinished `ops database switch`, which is a ConfigMap in the cluster.

While it exists, only that command may start a service: the code that belongs to the data is not
the deployed one, and Redis may still refer to the old data.
"""

from __future__ import annotations

import shlex
from enum import IntEnum
from typing import Final

from lightkube.models.meta_v1 import ObjectMeta
from lightkube.resources.core_v1 import ConfigMap
from pydantic import ValidationError

from honeydue import suggest
from honeydue.clients.kubernetes.client import SYSTEM
from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.clients.kubernetes.log_lines import sanitize
from honeydue.errors import OpsError
from honeydue.release.history.release import Stored
from honeydue.release.planning.advice import Advice, Step

NAME: Final = "database-switch"


class Progress(IntEnum):
    """How far a switch has certainly come. It may have been killed just after its next step."""

    BEGUN = 1
    WAITING_FOR_THE_VENDOR = 2
    DATA_REPLACED = 3
    READY_TO_START = 4


class Switch(Stored):
    """The arguments of `ops database switch`, and what a rerun needs to resume it."""

    restored: str
    """The database that gets the live one's name. Empty for a restore at the vendor."""
    revision: int
    code_only: bool = False
    keep_redis: bool = False
    allow_danger: bool = False

    progress: Progress = Progress.BEGUN
    restored_oid: int = 0
    """PostgreSQL's ID of the restored database. It shows whether the rename has happened."""
    kept_as: str = ""
    """The old database's new name. Empty if there is none to keep."""
    follows_another: bool = False
    """True if it has superseded an unfinished switch that may have replaced the data."""

    @property
    def command(self) -> str:
        return suggest.ops(
            "database switch",
            shlex.quote(sanitize(self.restored)) if self.restored else "",
            to=str(self.revision),
            code_only=self.code_only,
            keep_redis=self.keep_redis,
            allow_danger=self.allow_danger,
        )

    @property
    def keeping_the_settings(self) -> Step:
        command = self.model_copy(update={"code_only": True}).command
        return Step("to run that code with today's settings", command)

    @property
    def has_replaced_data(self) -> bool:
        return self.follows_another or self.progress >= Progress.DATA_REPLACED

    @property
    def ways_to_finish(self) -> list[Step]:
        resume = Step("to resume the switch", self.command)
        if self.progress is Progress.WAITING_FOR_THE_VENDOR:
            resume = Step("once your vendor has restored the data", self.command)
        if self.has_replaced_data:
            purpose = "if that revision cannot start, rerun it with another --to from this list"
            return [resume, Step(purpose, suggest.ops("releases"))]
        purpose = "to give up, and start the deployed release on unchanged data"
        return [resume, Step(purpose, suggest.ops("database switch", abort=True))]

    @property
    def advice(self) -> Advice:
        last_resort = Step(
            "if neither can work, end the switch without starting anything, and then deploy",
            suggest.ops("database switch", force_end=True, keep_redis=self.keep_redis),
        )
        is_waiting = self.progress is Progress.WAITING_FOR_THE_VENDOR
        return Advice([*self.ways_to_finish, last_resort], is_decision=is_waiting)

    def refusal(self) -> OpsError:
        what = "a database switch is unfinished, and only it may start the services"
        return OpsError(what, self.advice.render())


def read(cluster: Cluster) -> Switch | None:
    """Return the unfinished switch, if there is one. Raises OpsError."""
    if not (marker := cluster.find(ConfigMap, NAME, SYSTEM)):
        return None
    try:
        return Switch.model_validate_json((marker.data or {}).get("switch", ""))
    except ValidationError:
        what = f"the ConfigMap {NAME} was not written by this version of `ops database switch`"
        delete = suggest.kubectl(f"delete configmap {NAME}", SYSTEM)
        fix = f"finish that switch with the version that began it. If there is none: {delete}"
        raise OpsError(what, fix) from None


def require_none(cluster: Cluster) -> None:
    """Raise OpsError if a switch is unfinished."""
    if switch := read(cluster):
        raise switch.refusal()


def write(cluster: Cluster, switch: Switch) -> None:
    data = {"switch": switch.model_dump_json()}
    if cluster.find(ConfigMap, NAME, SYSTEM):
        cluster.patch(ConfigMap, NAME, SYSTEM, data=data)
    else:
        cluster.create(ConfigMap(metadata=ObjectMeta(name=NAME), data=data), SYSTEM)


def delete(cluster: Cluster) -> None:
    cluster.delete(ConfigMap, NAME, SYSTEM)
