"""The record of an unfinished `ops database switch`, which is a ConfigMap in the cluster."""

from __future__ import annotations

import shlex
from typing import Final

from lightkube.models.meta_v1 import ObjectMeta
from lightkube.resources.core_v1 import ConfigMap
from pydantic import Field, ValidationError

from honeydue import suggest
from honeydue.clients.kubernetes.client import SYSTEM
from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.clients.kubernetes.log_lines import sanitize
from honeydue.config.models.images import Digests
from honeydue.errors import OpsError
from honeydue.release.history.release import Stored

NAME: Final = "database-switch"


class Switch(Stored):
    """The arguments of `ops database switch`."""

    name: str
    code: str
    """A revision's number, or a commit."""
    host: str = ""
    direct_host: str = ""
    keep_redis: bool = False
    allow_danger: bool = False

    @property
    def command(self) -> str:
        return suggest.ops(
            "database switch",
            _quoted(self.name),
            _quoted(self.code),
            host=_quoted(self.host),
            direct_host=_quoted(self.direct_host),
            keep_redis=self.keep_redis,
            allow_danger=self.allow_danger,
        )


class SwitchProgress(Stored):
    """How far a switch has come. Its other steps are safe to repeat."""

    switch: Switch
    database: str
    """The new database, as in `Release.database`."""
    revision: int
    """The number that its deploy will have."""
    has_emptied_redis: bool = False
    built: Digests = Field(default_factory=dict)
    """The images that it has built. A lost image can return with another digest."""

    @property
    def must_empty_redis(self) -> bool:
        return not (self.has_emptied_redis or self.switch.keep_redis)


def read(cluster: Cluster) -> SwitchProgress | None:
    """Return the record, or None if no switch is unfinished. Raises OpsError."""
    if not (config_map := cluster.find(ConfigMap, NAME, SYSTEM)):
        return None
    try:
        return SwitchProgress.model_validate_json((config_map.data or {}).get("progress", ""))
    except ValidationError:
        what = f"the ConfigMap {NAME} was not written by `ops database switch`"
        raise OpsError(what, suggest.kubectl(f"delete configmap {NAME}", SYSTEM)) from None


def write(cluster: Cluster, progress: SwitchProgress) -> None:
    data = {"progress": progress.model_dump_json()}
    if cluster.find(ConfigMap, NAME, SYSTEM):
        cluster.patch(ConfigMap, NAME, SYSTEM, data=data)
    else:
        cluster.create(ConfigMap(metadata=ObjectMeta(name=NAME), data=data), SYSTEM)


def delete(cluster: Cluster) -> None:
    cluster.delete(ConfigMap, NAME, SYSTEM)


def _quoted(word: str) -> str:
    return shlex.quote(sanitize(word)) if word else ""
