"""`ops logs [SERVICE]`: the lines of all its pods, in the order of time, with secrets masked."""

from __future__ import annotations

import json
import re
import sys
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta
from queue import SimpleQueue
from threading import Thread
from typing import Annotated, Final, NamedTuple

import typer

from honeydue.clients.kubernetes import NAME, NAMESPACE, Kubernetes, Object, dig, name_of
from honeydue.clients.log_lines import masking
from honeydue.config.services import PRE_DEPLOY, REDIS
from honeydue.errors import NoAnswerError, OpsError
from honeydue.kubernetes.manifests import DATABASE
from ops.cluster.container_log import ContainerLog, LogLine, statuses
from ops.command import Commands, StackOption
from ops.pulumi.changes import table_of
from ops.terminal import note, paint

TRAEFIK: Final = "traefik"
TAIL: Final = 100  # lines
_EVERY: Final = 0.5  # seconds, for which new lines wait to be sorted
_UNREAD: Final = "Kubernetes serves only each container's newest file, and none of a deleted pod."
_UNITS: Final = {"s": 1, "m": 60, "h": 3600, "d": 86400}

app = Commands()


def _time(text: str) -> datetime:
    if re.fullmatch(r"(\d{1,6}[smhd])+", text):
        seconds = sum(int(n) * _UNITS[unit] for n, unit in re.findall(r"(\d+)(\w)", text))
        return datetime.now(UTC) - timedelta(seconds=min(seconds, 10**9))
    with suppress(ValueError):
        if ":" not in text[:3]:
            return datetime.fromisoformat(text).astimezone(UTC)
        today = datetime.fromisoformat(f"{date.today()} {text.zfill(5)}").astimezone(UTC)
        return today - timedelta(days=today > datetime.now(UTC))
    raise typer.BadParameter("write it as 10m, 2h, 03:15 or '2026-12-24 18:00'")


def _pattern(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text, re.IGNORECASE)
    except re.error as error:
        raise typer.BadParameter(f"{error}; write \\ before ( [ * + and ?") from None


@app.add
def logs(
    stack: StackOption,
    service: Annotated[
        str,
        typer.Argument(help="Such as api, or traefik.", show_default="all but traefik"),
    ] = "",
    *,
    follow: Annotated[
        bool, typer.Option("--follow", "-f", help="Go on until Ctrl-C, also with new pods.")
    ] = False,
    since: Annotated[
        datetime | None,
        typer.Option(metavar="TIME", parser=_time, help="Such as 10m, 2h or 03:15."),
    ] = None,
    grep: Annotated[
        re.Pattern[str] | None,
        typer.Option(metavar="REGEX", parser=_pattern, help="Only such lines, in any case."),
    ] = None,
    previous: Annotated[
        bool, typer.Option("--previous", help="Of the containers before their last restart.")
    ] = False,
) -> bool:
    """Show the logs of all pods of a service: the last 100 lines, or all that --since and --grep
    choose. A pod's log is deleted with the pod."""
    if follow and previous:
        raise OpsError(
            "a container that has terminated writes no more", "leave out -f or --previous"
        )
    reader = Reader(stack.connect(), service, since, grep)
    containers = reader.new_containers(previous=previous)
    names = [*table_of(stack.config()), REDIS, DATABASE, TRAEFIK]
    if service and not containers and service not in names:
        raise OpsError(f"there is no service {service}", f"take one of {', '.join(names)}")
    options: dict[str, object] = {"previous": "true"} if previous else {}
    if not since and not grep:
        options["tailLines"] = TAIL
    with ThreadPoolExecutor(8) as pool:
        read = pool.map(lambda container: reader.read(container, options), containers)
        entries = sorted((entry for own in read for entry in own), key=_at)
    is_cut = "tailLines" in options and len(entries) >= TAIL
    try:
        shown = reader.show(entries[-TAIL:] if is_cut else entries)
        if follow:
            reader.follow(containers)
    except BrokenPipeError:  # `ops logs | head`
        sys.stdout = None
        return True
    if not containers:
        what = "no container has restarted" if previous else "there is no pod that has started"
        note(f"Nothing to show: {what}.")
    elif is_cut:
        note(f"These are the last {TAIL} lines. --since 1h shows more.")
    elif entries and (since or grep):
        begins = f"{entries[0][1].at.astimezone():%d %b %H:%M}"
        note(f"{shown} of {len(entries)} lines, from {begins} on. {_UNREAD}")
    elif not shown:
        note(f"There is no line in what was read. {_UNREAD}")
    return reader.is_complete


class Container(NamedTuple):
    pod: str
    name: str
    label: str  # before each of its lines
    log: ContainerLog


Entry = tuple[Container, LogLine]


class Reader:
    """Reads and prints the logs of a service's containers. The service "" stands for all."""

    def __init__(
        self,
        cluster: Kubernetes,
        service: str,
        since: datetime | None,
        grep: re.Pattern[str] | None,
    ) -> None:
        self._cluster, self._service, self._since, self._grep = cluster, service, since, grep
        self._mask = masking(cluster)
        self._pods: dict[str, Object] = {}
        self._known: set[tuple[str, str]] = set()
        self._width = 0
        self.is_complete = True
        """False when a log could not be read."""

    def new_containers(self, *, previous: bool = False) -> list[Container]:
        """Those that have a log by now, and that no earlier call has returned."""
        namespace = "kube-system" if self._service == TRAEFIK else NAMESPACE
        self._pods = {
            name_of(pod): pod
            for pod in self._cluster.all("Pod", namespace)
            if self._service in ("", *_names(pod))
        }
        containers = []
        for name, pod in self._pods.items():
            for status in statuses(pod):
                has_log = status.get("lastState") or not (previous or "waiting" in status["state"])
                if has_log and (name, status["name"]) not in self._known:
                    self._known.add((name, status["name"]))
                    is_the_row = status["name"] in _names(pod) or len(statuses(pod)) == 1
                    label = name if is_the_row else f"{name}/{status['name']}"
                    log = ContainerLog(self._cluster, pod, status["name"], self._since)
                    containers.append(Container(name, status["name"], label, log))
                    self._width = max(self._width, len(label))
        return containers

    def read(self, container: Container, options: dict[str, object]) -> list[Entry]:
        entries: list[Entry] = []
        try:
            entries.extend((container, line) for line in container.log.read(**options))
        except OpsError as error:
            self.is_complete = False
            note(self._mask(f"The log of {container.label} is missing: {error.what}"))
        return entries

    def show(self, entries: Iterable[Entry]) -> int:
        """Returns the number of lines that were printed."""
        count = 0
        for container, line in entries:
            text = line.text.decode(errors="replace").rstrip("\n")
            text = self._mask(_as_request(text) if self._service == TRAEFIK else text)
            if not self._grep or self._grep.search(text):
                about = f"{line.at.astimezone():%d %b %H:%M:%S}  {container.label:<{self._width}}"
                print(f"{paint(about, 'dim')}  {text}")
                count += 1
        sys.stdout.flush()
        return count

    def follow(self, containers: list[Container]) -> None:
        """Until Ctrl-C."""
        arrived: SimpleQueue[Entry] = SimpleQueue()
        is_silent, looked = False, time.monotonic()
        while True:
            for container in containers:
                Thread(target=self._follow, args=(container, arrived), daemon=True).start()
            time.sleep(_EVERY)
            containers = []
            if time.monotonic() - looked > 4 * _EVERY:
                try:
                    # A new pod may have a new secret.
                    mask = masking(self._cluster)
                    containers, self._mask, is_silent = self.new_containers(), mask, False
                except NoAnswerError:
                    if not is_silent:
                        note("The cluster does not answer. The lines come when it does.")
                    is_silent = True
                looked = time.monotonic()
            self.show(sorted((arrived.get() for _ in range(arrived.qsize())), key=_at))

    def _follow(self, container: Container, arrived: SimpleQueue[Entry]) -> None:
        """Through restarts of the container, until its pod has terminated."""
        while pod := self._pods.get(container.pod):
            with suppress(OpsError):
                for line in container.log.read(follow="true"):
                    arrived.put((container, line))
                if dig(pod, "status", "phase") in ("Succeeded", "Failed"):
                    return
            time.sleep(4 * _EVERY)


def _names(pod: Object) -> tuple[str, str]:
    """A row includes its `preDeploy`."""
    name = str(dig(pod, "metadata", "labels", NAME))
    return name, name.removesuffix(PRE_DEPLOY)


def _at(entry: Entry) -> datetime:
    return entry[1].at


def _as_request(text: str) -> str:
    """`200  12 ms  192.0.2.7  GET api.example.com/path`. Traefik's other lines stay."""
    with suppress(ValueError, LookupError, TypeError):
        entry = json.loads(text)
        user = entry["ClientHost"].rpartition(",")[2].strip()  # Cloudflare adds the last one.
        url = entry["RequestHost"] + entry.get("RequestPath", "")
        answer = f"{entry['DownstreamStatus']} {entry['Duration'] / 1e6:5.0f} ms"
        return f"{answer}  {user:<15}  {entry['RequestMethod']} {url}"
    return text
