"""Reads the log of one container, resuming where the previous read stopped."""

from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Final, NamedTuple
from urllib.parse import urlencode

from lightkube.resources.core_v1 import Pod

from honeydue.clients.kubernetes.client import Kubernetes, path
from honeydue.clients.kubernetes.objects import name_of, namespace_of
from honeydue.errors import UnreachableError

_IDLE_TIMEOUT: Final = 30.0  # seconds without data before reconnecting


class LogLine(NamedTuple):
    at: datetime
    text: bytes  # with its line break


class ContainerLog:
    """A resumable reader for one container's log. Lines before `since` are skipped."""

    def __init__(
        self, cluster: Kubernetes, pod: Pod, container: str, since: datetime | None = None
    ) -> None:
        self._cluster = cluster
        self._container = container
        self._path = f"{path(Pod, name_of(pod), namespace_of(pod))}/log"
        self._since = since.replace(microsecond=0) if since else None
        self._seen: set[bytes] = set()  # Kubernetes repeats the whole second of `_since`.

    def read(self, **options: object) -> Iterator[LogLine]:
        """Yield the lines that no earlier call has returned.

        `options` are query parameters of the Kubernetes log API. Raises UnreachableError if the
        stream is interrupted, and OpsError if the log does not exist.
        """
        options |= {"container": self._container, "timestamps": "true"}
        if self._since:
            options["sinceTime"] = f"{self._since.astimezone(UTC):%Y-%m-%dT%H:%M:%SZ}"
        repeated = set(self._seen)
        for line in self._cluster.lines(
            f"{self._path}?{urlencode(options)}", silence=_IDLE_TIMEOUT
        ):
            time, _, text = line.partition(b" ")
            try:
                at = datetime.fromisoformat(time.decode())
            except ValueError:  # The kubelet writes its own errors into the response body.
                raise UnreachableError(line.decode(errors="replace").strip()) from None
            if not self._since or at.replace(microsecond=0) > self._since:
                self._since = at.replace(microsecond=0)
                self._seen = set()
            self._seen.add(line)
            if line not in repeated:
                yield LogLine(at, text)
