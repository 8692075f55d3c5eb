"""The `honeydue:redis` settings: the memory limit and the eviction policy."""

from typing import Annotated, Literal

from honeydue.config.models.base import Section, text

EvictionPolicy = Literal[
    "noeviction", "allkeys-lru", "allkeys-lfu", "allkeys-random",
    "volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl",
]  # fmt: skip


class RedisSettings(Section):
    """The memory limit and eviction policy of Redis."""

    memory: Annotated[str, text(r"[1-9]\d*[MG]i", "a size such as 256Mi or 1Gi")] = "256Mi"
    """Redis `maxmemory`, in `Mi` or `Gi`. Its pod and the standby's each get 50% more."""
    eviction_policy: EvictionPolicy = "noeviction"
    """Redis `maxmemory-policy`. Any policy other than `noeviction` can evict a task queue's locks
    along with cache keys, so that a task runs twice."""

    @property
    def mebibytes(self) -> int:
        number = int(self.memory[:-2])
        return number * 1024 if self.memory.endswith("Gi") else number
