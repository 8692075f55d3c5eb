"""Asynq's queue in one cluster, by `redis-cli` in the pod of its Redis."""

from __future__ import annotations

from pathlib import Path
from typing import Final
from urllib.parse import unquote, urlsplit

from honeydue.errors import OpsError
from ops.moving.pods import Process

EMPTY: Final = b"{}"
_SCRIPT: Final = Path(__file__).with_name("queue.lua").read_text()
_CLI: Final = 'IFS= read -r word; [ "$word" ] && export REDISCLI_AUTH="$word"; exec redis-cli "$@"'


class Queue:
    def __init__(self, api: Process) -> None:
        """Finds the Redis that this API uses, and logs in. Raises OpsError."""
        variables = api.variables()
        url = urlsplit(variables.get("REDIS_URL", ""))
        service, namespace, *_ = f"{url.hostname}.{api.namespace}".split(".")
        try:
            self.redis = Process(api.cluster, "Service", namespace, service)
        except OpsError as error:
            what = f"REDIS_URL of api leads to no Redis in its cluster: {error.what}"
            raise OpsError(what, error.fix) from None
        self._options = ["--user", unquote(url.username)] if url.username else []
        # Only the application knows which variable wins, so Redis is asked.
        for self._password in (unquote(url.password or ""), variables.get("REDIS_PASSWORD", "")):
            if self._ask("PING") == b"PONG":
                break
        numbers = (variables.get("REDIS_DB") or "0", url.path.strip("/") or "0")
        used = max(numbers, key=lambda n: (bool(self._ask("-n", n, "KEYS", "asynq:*")), n != "0"))
        self._options += ["-n", used]
        self.do("export")

    def do(self, step: str, tasks: bytes = EMPTY) -> bytes:
        """The step "export" returns the tasks, "import" adds them, and "forget" deletes them."""
        said = self._ask("-x", "EVAL", _SCRIPT, "0", step, typed=tasks)
        if not said.startswith((b"[", b"{")):
            what = f"Redis does not {step} the queue: {said[:200].decode(errors='replace')}"
            raise OpsError(what, "compare api's REDIS_URL and REDIS_PASSWORD with that Redis")
        return said

    def _ask(self, *words: str, typed: bytes = b"") -> bytes:
        typed = f"{self._password}\n".encode() + typed
        done = self.redis.run("sh", "-c", _CLI, "sh", *self._options, *words, typed=typed)
        return (done.stderr if done.returncode else done.stdout).strip()
