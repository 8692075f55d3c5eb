"""Copies one cluster's Redis into the other's, by `redis-cli` in their pods."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, Self

from honeydue.errors import OpsError
from ops.moving.json_cluster import Cluster
from ops.moving.pods import RunningContainer, pods_of

_SCRIPTS: Final = {name: Path(__file__).with_name(f"{name}.lua") for name in ("keys", "queue")}
_CLI: Final = 'IFS= read -r word; [ "$word" ] && export REDISCLI_AUTH="$word"; exec redis-cli "$@"'
_QUEUES: Final = ("list", "zset", "stream")
"""Other libraries keep tasks in these. They are copied only while no worker runs."""

Credentials = tuple[str, str]
"""A user and a password. Both may be empty."""


class RedisServer:
    """Its databases are named by their numbers in the new cluster. There the application has the
    database 0, so that exchanges its number with the one that the application has here."""

    def __init__(
        self, container: RunningContainer, credentials: Sequence[Credentials] = (), port: int = 6379
    ) -> None:
        """Takes the first credentials that work. Raises OpsError."""
        self._container, self._main, self.ignores_its_url = container, 0, False
        self._port = port
        for self._user, self.password in dict.fromkeys([*credentials, ("", "")]):
            if (answer := self._ask("PING")) == b"PONG":
                return
        what = f"Redis takes none of the application's passwords: {_shortened(answer)}"
        raise OpsError(what, "compare the application's REDIS_URL and REDIS_PASSWORD with Redis")

    @classmethod
    def behind(
        cls, cluster: Cluster, namespace: str, service: str, credentials: Sequence[Credentials] = ()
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

    def find_the_main_database(self, of_the_url: Sequence[int], others: Sequence[int]) -> None:
        """Of those that the application's variables name, it is the one with a queue or keys."""

        def signs(number: int) -> tuple[bool, bool, bool]:
            return bool(self._ask("-n", str(number), "KEYS", "asynq:*")), number in used, number > 0

        used = self._used()
        self._main = max([*(of_the_url or [0]), *others], key=signs)
        self.ignores_its_url = self._main not in of_the_url

    def number_in_the_new_cluster(self, number: int) -> int:
        """An exchange, so this also leads back."""
        return {self._main: 0, 0: self._main}.get(number, number)

    def databases(self) -> list[int]:
        """Those that have keys."""
        return [self.number_in_the_new_cluster(number) for number in self._used()]

    def limits(self) -> tuple[int, str]:
        """The memory that it may use, or else twice what it uses, in MiB; and its policy."""
        info = dict(re.findall(r"(\w+):(\S+)", self._ask("INFO", "memory").decode()))
        size = int(info.get("maxmemory", 0)) or 2 * int(info.get("used_memory", 0))
        return -(-size // 2**20), info.get("maxmemory_policy", "noeviction")

    def waiting_tasks(self) -> int:
        return sum(self.run("queue", "count", database)[0] for database in self.databases())

    def run(self, script: str, step: str, database: int, given: object = ()) -> Any:
        """One step of keys.lua or queue.lua. Latin-1 carries any bytes through JSON."""
        typed = json.dumps(given, ensure_ascii=False).encode("latin-1")
        number, text = str(self.number_in_the_new_cluster(database)), _SCRIPTS[script].read_text()
        answer = self._ask("-n", number, "-x", "EVAL", text, "0", step, typed=typed)
        if not answer.startswith((b"[", b"{")):
            fix = (
                "raise honeydue:redis.memory, then: pulumi up" if b"OOM" in answer else "ops status"
            )
            raise OpsError(f"Redis does not {step} its {script}: {_shortened(answer)}", fix)
        return json.loads(answer.decode("latin-1"), strict=False)

    def _used(self) -> list[int]:
        return [int(number) for number in re.findall(rb"db(\d+):", self._ask("INFO", "keyspace"))]

    def _ask(self, *words: str, typed: bytes = b"") -> bytes:
        user = ["--user", self._user] if self._user and self.password else []
        typed = f"{self.password}\n".encode() + typed
        done = self._container.run(
            "sh", "-c", _CLI, "sh", "-p", str(self._port), *user, *words, typed=typed
        )
        return (done.stderr if done.returncode else done.stdout).strip()


class Copied(NamedTuple):
    content: int
    """A hash of what the source had."""
    digest: str
    """Of the key in the target, when it was written. Empty when the target had its own."""


class RedisCopy:
    """A key that the target has stays as it is. Asynq's queues are merged.

    Keys are copied before users move, and again afterwards. What has changed in the source
    meanwhile follows, unless the target has changed it, too: a session that has ended stays so.
    """

    def __init__(self, source: RedisServer, target: RedisServer) -> None:
        self._source, self._target = source, target
        self._copied: dict[tuple[int, str], Copied] = {}
        self.left_out: dict[str, str] = {}
        """Key → type, of those that may hold tasks and were not copied, and those of modules."""

    def copy_keys(self, *, with_queues: bool) -> None:
        gone = {*self._copied}
        for database, entries in self._batches():
            gone -= {(database, entry["key"]) for entry in entries}
            self._write(database, [e for e in entries if with_queues or e["kind"] not in _QUEUES])
        for database in {database for database, _ in gone}:
            keys = [key for number, key in gone if number == database]
            self._write(
                database,
                [{"key": key, "kind": "none", "ttl": "-1", "commands": []} for key in keys],
            )

    def _write(self, database: int, entries: Sequence[Any]) -> None:
        changed = []
        for entry in entries:
            before, content = (
                self._copied.get((database, entry["key"])),
                hash(str(entry["commands"])),
            )
            if not before or (before.digest and before.content != content):
                changed.append({**entry, "replaces": before.digest if before else ""})
        digests = self._target.run("keys", "import", database, changed) if changed else []
        for entry, digest in zip(changed, digests, strict=True):
            self._copied[database, entry["key"]] = Copied(hash(str(entry["commands"])), digest)
            if not digest and entry["kind"] not in ("string", "hash", "set", "none"):
                self.left_out[entry["key"]] = entry["kind"]

    def move_tasks(self) -> None:
        """No worker may run meanwhile: for a moment, each task is on both sides."""
        for database in self._source.databases():
            if tasks := self._source.run("queue", "export", database):
                self._target.run("queue", "import", database, tasks)
                self._source.run("queue", "forget", database, tasks)

    def _batches(self) -> Iterator[tuple[int, list[Any]]]:
        for database in self._source.databases():
            batch = {"cursor": "0"}
            while True:
                batch = self._source.run("keys", "export", database, {"cursor": batch["cursor"]})
                yield database, list(batch["entries"])
                if batch["cursor"] == "0":
                    break


def _shortened(answer: bytes) -> str:
    return answer[:200].decode(errors="replace")
