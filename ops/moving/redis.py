"""Copies Redis data between the clusters by running `redis-cli` in their Redis pods."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, Self

from honeydue import suggest
from honeydue.errors import OpsError
from ops.moving.json_cluster import JsonCluster
from ops.moving.pods import RunningContainer, pods_of

_SCRIPTS: Final = {name: Path(__file__).with_name(f"{name}.lua") for name in ("keys", "queue")}
_CLI: Final = 'IFS= read -r word; [ "$word" ] && export REDISCLI_AUTH="$word"; exec redis-cli "$@"'
_QUEUES: Final = ("list", "zset", "stream")
"""Redis data types in which task queue libraries other than Asynq may store tasks.

Keys of these types are copied only while all background workers are stopped.
"""

Key = tuple[int, str]
"""A database number and a key's name."""
RedisLogin = tuple[str, str]
"""A user and a password. Both may be empty."""


class RedisServer:
    """The Redis server of the old or the new cluster.

    In the new cluster, the application uses Redis database 0. In the old one, it may use another
    database N. Callers always refer to the application's database as 0, and this class translates
    by swapping 0 and N.
    """

    def __init__(
        self, container: RunningContainer, credentials: Sequence[RedisLogin] = (), port: int = 6379
    ) -> None:
        """Connect with the first credentials that work. Raises OpsError if none do."""
        self._container, self._main, self.ignores_its_url = container, 0, False
        self._port = port
        for self._user, self.password in dict.fromkeys([*credentials, ("", "")]):
            if (response := self._cli("PING")) == b"PONG":
                return
        what = f"Redis rejects all of the application's passwords: {_shortened(response)}"
        raise OpsError(what, "check the password in the application's REDIS_URL or REDIS_PASSWORD")

    @classmethod
    def behind(
        cls,
        cluster: JsonCluster,
        namespace: str,
        service: str,
        credentials: Sequence[RedisLogin] = (),
    ) -> Self:
        if not (pods := pods_of(cluster, "Service", namespace, service)):
            raise OpsError(f"the Service {service} has no pod", f"kubectl -n {namespace} get pods")
        names = [container["name"] for container in pods[-1]["spec"]["containers"]]
        name = min(names, key=lambda name: bool(re.search("export|metric|sentinel", name)))
        ports = [
            entry["targetPort"]
            for entry in cluster.find("Service", service, namespace)["spec"]["ports"]
        ]
        port = ports[0] if isinstance(ports[0], int) and 6379 not in ports else 6379
        return cls(RunningContainer(cluster, pods[-1], name), credentials, port)

    def find_the_main_database(
        self, from_url: Sequence[int], from_variables: Sequence[int]
    ) -> None:
        """Determine and remember which numbered Redis database the application uses.

        The candidates come from its Redis URL and from variables such as REDIS_DB. Prefer a
        database that holds an Asynq task queue, then one that has any keys.
        """

        def rank(number: int) -> tuple[bool, bool, bool]:
            return bool(self._cli("-n", str(number), "KEYS", "asynq:*")), number in used, number > 0

        used = self._used()
        self._main = max([*(from_url or [0]), *from_variables], key=rank)
        self.ignores_its_url = self._main not in from_url

    def number_in_the_new_cluster(self, number: int) -> int:
        """Convert a Redis database number on this server to the new cluster's, or back.

        The application's database and database 0 are swapped. Other numbers stay the same.
        """
        return {self._main: 0, 0: self._main}.get(number, number)

    def databases(self) -> list[int]:
        """Return the numbers of the non-empty databases."""
        return [self.number_in_the_new_cluster(number) for number in self._used()]

    def limits(self) -> tuple[int, str]:
        """Return Redis's memory limit in MiB, and its eviction policy.

        If Redis has no limit, return twice its current memory usage instead.
        """
        info = dict(re.findall(r"(\w+):(\S+)", self._cli("INFO", "memory").decode()))
        size = int(info.get("maxmemory", 0)) or 2 * int(info.get("used_memory", 0))
        return -(-size // 2**20), info.get("maxmemory_policy", "noeviction")

    def run_id(self) -> bytes:
        """Return an ID that changes when the server restarts."""
        return b"".join(re.findall(rb"run_id:(\w+)", self._cli("INFO", "server")))

    def waiting_tasks(self) -> int:
        return sum(self.run("queue", "count", database)[0] for database in self.databases())

    def batches(self, step: str) -> Iterator[tuple[int, list[Any]]]:
        """Scan all keys with this step of keys.lua, and yield them with their database."""
        for database in self.databases():
            batch = {"cursor": "0"}
            while True:
                batch = self.run("keys", step, database, {"cursor": batch["cursor"]})
                yield database, list(batch["entries"])
                if batch["cursor"] == "0":
                    break

    def replaceable_keys(self) -> dict[Key, str]:
        """Return the digest of each key that cannot be a part of a task.

        If there may be a queue other than Asynq's, its tasks may be in hashes and sets.
        """
        entries = {
            (database, entry["key"]): entry
            for database, batch in self.batches("digests")
            for entry in batch
        }
        has_queues = any(entry["kind"] in _QUEUES for entry in entries.values())
        kinds = ("string",) if has_queues else ("string", "hash", "set")
        return {key: entry["digest"] for key, entry in entries.items() if entry["kind"] in kinds}

    def run(self, script: str, step: str, database: int, given: object = ()) -> Any:
        """Run the Lua script keys.lua or queue.lua in Redis, and return its decoded result.

        `step` selects the script's operation, such as "export", and `given` is its input. Data is
        exchanged as Latin-1 JSON, which can carry arbitrary bytes.
        """
        stdin = json.dumps(given, ensure_ascii=False).encode("latin-1")
        number, text = str(self.number_in_the_new_cluster(database)), _SCRIPTS[script].read_text()
        response = self._cli("-n", number, "-x", "EVAL", text, "0", step, stdin=stdin)
        if not response.startswith((b"[", b"{")):
            fix = (
                f"raise honeydue:redis.memory, then: {suggest.pulumi('up')}"
                if b"OOM" in response
                else suggest.ops("status")
            )
            raise OpsError(f"{script}.lua failed at the step {step}: {_shortened(response)}", fix)
        return json.loads(response.decode("latin-1"), strict=False)

    def _used(self) -> list[int]:
        response = self._cli("INFO", "keyspace")
        if not response.startswith(b"# Keyspace"):  # Otherwise all keys would count as deleted.
            raise OpsError(
                f"Redis did not list its databases: {_shortened(response)}", "rerun the command"
            )
        return [int(number) for number in re.findall(rb"db(\d+):", response)]

    def _cli(self, *arguments: str, stdin: bytes = b"") -> bytes:
        user = ["--user", self._user] if self._user and self.password else []
        stdin = f"{self.password}\n".encode() + stdin
        result = self._container.run(
            "sh", "-c", _CLI, "sh", "-p", str(self._port), *user, *arguments, stdin=stdin
        )
        return (result.stderr if result.returncode else result.stdout).strip()


class Copied(NamedTuple):
    content: int | None
    """A hash of the key's value on the source Redis. None if the target has a stale value."""
    digest: str
    """A digest of the value written to the target Redis. Empty if the key already existed there."""


class RedisCopy:
    """Copies keys and Asynq task queues from one Redis server to another.

    Keys that the target server already had are kept, unless they are marked as stale. Keys are
    copied before traffic moves, and again afterwards. The later pass applies the source's changes
    and deletions, so that a user who logged out in between stays logged out. It skips keys that
    have also changed on the target.
    """

    def __init__(self, source: RedisServer, target: RedisServer) -> None:
        self._source, self._target = source, target
        self._copied: dict[Key, Copied] = {}
        self._source_run = b""
        self.left_out: dict[str, str] = {}
        """Maps each Redis key that could not be copied to its data type.

        Includes only types that may hold queued tasks, or that belong to Redis modules.
        """

    def mark_as_stale(self, digests: Mapping[Key, str]) -> None:
        """Let `copy_keys` overwrite or delete these keys of the target, unless they change first.

        The digests must have been taken while the target had no users.
        """
        self._copied |= {key: Copied(None, digest) for key, digest in digests.items()}

    def copy_keys(self, *, with_queues: bool) -> None:
        self._source_run = self._source_run or self._source.run_id()
        deleted = set(self._copied)
        for database, entries in self._source.batches("export"):
            deleted -= {(database, entry["key"]) for entry in entries}
            self._write(database, [e for e in entries if with_queues or e["kind"] not in _QUEUES])
        if deleted and self._source.run_id() != self._source_run:
            return  # The source may have lost these keys in a restart.
        for database in {database for database, _ in deleted}:
            keys = [key for number, key in deleted if number == database]
            self._write(
                database,
                [{"key": key, "kind": "none", "ttl": "-1", "commands": []} for key in keys],
            )
            for key in keys:  # The source may create it again.
                del self._copied[database, key]

    def _write(self, database: int, entries: Sequence[Any]) -> None:
        changed = []
        for entry in entries:
            before, content = (
                self._copied.get((database, entry["key"])),
                hash(str(entry["commands"])),
            )
            if not before or (before.digest and before.content != content):
                changed.append({**entry, "replaces": before.digest if before else ""})
        if not changed:
            return
        digests = self._target.run("keys", "import", database, changed)
        for entry, digest in zip(changed, digests, strict=True):
            self._copied[database, entry["key"]] = Copied(hash(str(entry["commands"])), digest)
            if not digest and entry["kind"] not in ("string", "hash", "set", "none"):
                self.left_out[entry["key"]] = entry["kind"]

    def move_tasks(self) -> None:
        """Move the tasks in Asynq's queues from the source Redis to the target Redis.

        The caller must stop all workers first, because each task briefly exists on both servers.
        """
        for database in self._source.databases():
            if tasks := self._source.run("queue", "export", database):
                self._target.run("queue", "import", database, tasks)
                self._source.run("queue", "forget", database, tasks)


def _shortened(response: bytes) -> str:
    return response[:200].decode(errors="replace")
