"""The rules that decide whether production is healthy, as pure functions.

Deploys, `ops status` and the heartbeat (the in-cluster monitoring pod) all use them. The heartbeat
mounts this package, commands.py and cronsim into a plain Python image, so no other package can be
imported. Kubernetes objects are therefore passed as JSON. docs/decisions.md explains the
thresholds.
"""

from __future__ import annotations

import math
import re
from collections.abc import Collection, Container, Iterable, Iterator, Mapping, Sequence
from datetime import date, datetime, timedelta
from typing import Any, Final, NamedTuple

from honeydue import suggest

KUBECTL: Final = "kubectl -n honeydue"

Json = Mapping[str, Any]


# Pods


def exit_count(pod: Json) -> int:
    """Return how often the containers of a long-running pod have exited."""
    return sum(
        status["restartCount"] + ("running" not in status["state"])
        for status in _containers(pod)
        if _last_exit(status)
    )


def pod_failure(pod: Json, earlier_exits: int = 0) -> str:
    """Describe the pod's latest failure, such as `was OOM-killed`, or return "" if it has none.

    The first `earlier_exits` container exits are ignored.
    """
    if pod["status"].get("reason") == "Evicted":
        return "was evicted"
    if exit_count(pod) <= earlier_exits:
        return ""
    exits = filter(None, map(_last_exit, _containers(pod)))
    last = max(exits, key=lambda one: one.get("finishedAt") or "")
    if last.get("reason") == "OOMKilled":
        return "was OOM-killed"
    return f"exited with code {last['exitCode']}"


def keeps_restarting(pod: Json, now: datetime) -> bool:
    """Return True if the pod's containers have exited at least three times and are not stable.

    A running container is stable once it has outlasted its previous run by two minutes, or if that
    run lasted at least an hour.
    """
    for status in _containers(pod):
        last = _last_exit(status)
        if last.get("startedAt") and last.get("finishedAt") and exit_count(pod) >= 3:
            started, finished = map(datetime.fromisoformat, (last["startedAt"], last["finishedAt"]))
            running = status["state"].get("running", {}).get("startedAt")
            since = datetime.fromisoformat(running) if running else finished
            stable_after = timedelta(minutes=2 if running else 10) + (finished - started)
            if now - since < stable_after and finished - started < timedelta(hours=1):
                return True
    return False


def describe_restarts(pod: Json) -> str:
    return f"it has restarted {exit_count(pod)} times, and last {pod_failure(pod)}"


def _containers(pod: Json) -> list[Json]:
    return list(pod["status"].get("containerStatuses") or ())


def _last_exit(status: Json) -> Json:
    states = (status.get("state") or {}, status.get("lastState") or {})
    return next((state["terminated"] for state in states if state.get("terminated")), {})


# Problems


class Problem(NamedTuple):
    """A violated health rule. Its text never contains a secret or a log line.

    `urgent` means that users are affected now. `change` has the settings that the fix sets before
    it deploys the stack file, by path.
    """

    about: str
    symptom: str
    cause: str
    fix: str
    urgent: bool = False
    change: Mapping[str, str] | None = None


def has_condition(item: Json, kind: str) -> bool:
    conditions = item.get("status", {}).get("conditions") or ()
    return any((one["type"], one["status"]) == (kind, "True") for one in conditions)


def service_of(item: Json) -> str:
    return str(item["metadata"].get("labels", {}).get("app.kubernetes.io/name", ""))


def created(item: Json) -> datetime:
    return datetime.fromisoformat(item["metadata"]["creationTimestamp"])


def last_edited(item: Json) -> datetime:
    """Return when a Kubernetes object was last modified, ignoring status updates."""
    writers = item["metadata"].get("managedFields") or ()
    times = [one["time"] for one in writers if one.get("time") and not one.get("subresource")]
    return max([created(item), *map(datetime.fromisoformat, times)])


# Public URLs

OPEN: Final = "it responds without the password that its service requires"
BEHIND_ACCESS: Final = (
    "Cloudflare Access requires a login: this address is not in honeydue:operator.apiCidrs"
)
_STATUSES: Final[Mapping[int, str]] = {
    404: "no Ingress matches this host, or the path has changed",
    502: "Traefik received no response from the pod",
    503: "no pod is ready, or the application reports that it is unavailable",
    # Cloudflare-specific statuses (developers.cloudflare.com/support/troubleshooting)
    520: "Cloudflare received an empty response from the nodes",
    521: "the nodes refuse Cloudflare's connection",
    522: "Cloudflare cannot reach any node",
    523: "Cloudflare has no route to the addresses in DNS",
    525: "the TLS handshake between Cloudflare and Traefik failed",
    526: "Cloudflare does not accept the nodes' certificate",
    530: "Cloudflare has no DNS record for this host",
}


def url_failure(first: int, last: int, expected: Collection[int], needs_a_password: bool) -> str:
    """Return why a public URL's response counts as a failure, or "" if it is healthy.

    `first` and `last` are the HTTP statuses before and after following redirects. `expected` lists
    the statuses that the URL's Traefik middlewares return on purpose, such as 401 for basic auth.
    """
    if first in expected:
        return ""
    if 200 <= last < 300:
        return OPEN if needs_a_password else ""
    return f"{last}: {_STATUSES.get(last, 'the application responded with an error')}"


def blocked_by_cloudflare(host: str, status: int, headers: Container[str], body: str) -> str:
    """Return why Cloudflare has responded instead of the origin, or "" if it has not."""
    if host.endswith(".cloudflareaccess.com"):
        return BEHIND_ACCESS
    if "cf-mitigated" in headers:
        return "Cloudflare blocked the request as bot traffic"
    if status in (403, 429) and re.search(r"^error code: 10\d\d|cf-error-details", body):
        return "a Cloudflare security rule blocked the request"
    return ""


# Services


def is_unavailable(deployment: Json, pods: Iterable[Json], now: datetime) -> bool:
    """Return True if a Deployment that should have pods has no ready pod.

    Return False while one of its pods is starting or terminating, as in a normal rollout.
    """
    if not deployment["spec"].get("replicas") or deployment["status"].get("readyReplicas"):
        return False
    own = [pod for pod in pods if service_of(pod) == deployment["metadata"]["name"]]
    return not any(_is_starting_or_stopping(pod, now) for pod in own)


def _is_starting_or_stopping(pod: Json, now: datetime) -> bool:
    """Return True if the pod is starting for the first time, or is shutting down.

    Both states are temporary: the startup probe and the termination grace period limit them.
    """
    running = [status for status in _containers(pod) if "running" in status["state"]]
    if deadline := pod["metadata"].get("deletionTimestamp"):  # Pods on dead nodes exceed this.
        return bool(running) and now < datetime.fromisoformat(deadline)
    return not exit_count(pod) and any(not status.get("started") for status in running)


# Redis

REDIS_STANDBY: Final = "redis-standby"
MAX_LAG_SECONDS: Final = 5
"""A standby acknowledges what it has received every second."""
MAX_LAG_BYTES: Final = 16 * 2**20


def read_redis_info(text: str) -> dict[str, str]:
    """Parse the response to Redis's `INFO`."""
    return dict(re.findall(r"(?m)^(\w+):(.*?)\r?$", text))


def redis_problems(info: Mapping[str, str], earlier: Mapping[str, str]) -> Iterator[Problem]:
    """Yield the problems that Redis's `INFO` output shows.

    `earlier` is the previous output, or `info` again if there is none.
    """
    limit = int(info["maxmemory"])
    used = (int(info["used_memory"]) - int(info["mem_not_counted_for_evict"])) / (limit or math.inf)
    size = f"{2 * limit // 2**20}Mi"
    configure = suggest.pulumi(f"config set --path honeydue:redis.memory {size}")
    grow = f"{configure} && {suggest.ops('deploy --settings-only')}"
    change = {"honeydue:redis.memory": size}
    rejections = info.get("errorstat_OOM")
    # Client buffers count too, so a full Redis hovers just below its limit.
    is_full = info["maxmemory_policy"] == "noeviction" and used >= (0.98 if rejections else 1)
    if is_full or rejections not in (None, earlier.get("errorstat_OOM")):
        yield Problem(
            "Redis", "rejects writes", "its memory is full", grow, urgent=True, change=change
        )
    elif info["aof_last_write_status"] != "ok":
        fix = f"{KUBECTL} rollout restart deployment/redis"
        yield Problem("Redis", "rejects writes", "it cannot write to its disk", fix, urgent=True)
    elif used >= 0.9 and not info["maxmemory_policy"].startswith("allkeys"):
        cause = f"it uses {used:.0%} of its memory, and will reject writes when that is full"
        yield Problem("Redis", "nearly full", cause, grow)


def standby_problem(info: Mapping[str, str], pods: Iterable[Json]) -> Problem | None:
    """Warn unless another node has a current copy of the Redis with this `INFO` output."""
    active = [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]
    primary, standby = (
        {pod["spec"].get("nodeName") for pod in active if service_of(pod) == name}
        for name in ("redis", REDIS_STANDBY)
    )
    symptom = _replication_symptom(info)
    if not symptom and standby - primary:
        return None
    cause = "if Redis's node is lost now, queued tasks and sessions will be lost with it"
    fix = f"{KUBECTL} rollout restart deployment/{REDIS_STANDBY}"
    return Problem("Redis's copy", symptom or "on the same node", cause, fix)


def _replication_symptom(info: Mapping[str, str]) -> str:
    replicas = re.findall(r"state=online,offset=(\d+),lag=(\d+)", " ".join(info.values()))
    for offset, seconds in replicas:
        behind = int(info["master_repl_offset"]) - int(offset)
        if int(seconds) <= MAX_LAG_SECONDS and behind <= MAX_LAG_BYTES:
            return ""
    return "lagging" if replicas else "missing"


# Scheduled jobs

LATE: Final = timedelta(minutes=10)
"""A CronJob run counts as missed if it has not started this long after its scheduled time."""


def runs_of(cron_job: Json, jobs: Iterable[Json]) -> list[Json]:
    """Return the CronJob's Jobs, oldest first."""
    name = cron_job["metadata"]["name"]

    def is_own(job: Json) -> bool:
        owners = [owner["name"] for owner in job["metadata"].get("ownerReferences") or ()]
        return name in (service_of(job), *owners)

    return sorted(filter(is_own, jobs), key=created)


def job_problem(cron_job: Json, jobs: Iterable[Json], now: datetime) -> Problem | None:
    """Report a CronJob whose last run failed, or that has missed a run."""
    if cron_job["spec"].get("suspend"):
        return None
    name, runs = cron_job["metadata"]["name"], runs_of(cron_job, jobs)
    ended = [job for job in runs if has_condition(job, "Complete") or has_condition(job, "Failed")]
    if ended and has_condition(ended[-1], "Failed"):
        cause = f"its last run, on {created(ended[-1]):%d %b at %H:%M} UTC, failed"
        retry = f"{KUBECTL} create job --from=cronjob/{name} {name}-{now:%m%d-%H%M%S}"
        return Problem(name, "job failed", cause, retry)
    return _missed_run(cron_job, [job for job in runs if job not in ended], now)


def _missed_run(cron_job: Json, active: Sequence[Json], now: datetime) -> Problem | None:
    from cronsim import CronSim  # noqa: PLC0415 - the other rules need only the standard library

    name, spec = cron_job["metadata"]["name"], cron_job["spec"]
    since = last_edited(cron_job)  # A new schedule can include times that have already passed.
    if scheduled := cron_job["status"].get("lastScheduleTime"):
        since = max(since, datetime.fromisoformat(scheduled))
    due = next(CronSim(spec["schedule"], since))
    if now < due + LATE:
        return None
    cause = f"it missed the run scheduled for {due:%d %b, %H:%M} UTC"
    if not active:
        return Problem(name, "job has stopped", cause, f"{KUBECTL} describe cronjob {name}")
    stuck = active[0]["metadata"]["name"]
    cause += f", because {stuck} has not finished"
    return Problem(name, "job has stopped", cause, f"{KUBECTL} delete job {stuck}")


# Nodes


def _full_disk(node: str) -> Problem:
    cause = "deleting unused images no longer frees enough space. Pods are evicted at 85 % full"
    return Problem(f"{node}'s disk", "nearly full", cause, suggest.ops(f"nodes replace {node}"))


def _expiring_certificates(node: str) -> Problem:
    cause = "K3s renews them only when it restarts"
    fix = suggest.ops(f"nodes restart {node}")
    return Problem(f"{node}'s K3s certificates", "expiring", cause, fix)


_NODE_EVENTS: Final = {
    "FreeDiskSpaceFailed": (timedelta(minutes=12), _full_disk),
    "CertificateExpirationWarning": (timedelta(minutes=65), _expiring_certificates),
}
"""The Node events to warn about, by event reason.

Each value holds how long an event stays relevant (about twice the interval at which it repeats),
and a function that builds the Problem for a node name.
"""


def node_warnings(nodes: Iterable[Json], events: Sequence[Json], now: datetime) -> list[Problem]:
    """Return the node warnings that K3s and the kubelets have reported since they last started."""
    problems = []
    for node in nodes:
        name = node["metadata"]["name"]
        found = {*_recent_warnings(name, events, now)}
        if has_condition(node, "DiskPressure"):
            found.add(_full_disk(name))
        problems += sorted(found)
    return problems


def _recent_warnings(node: str, events: Iterable[Json], now: datetime) -> Iterator[Problem]:
    own = [one for one in events if one["involvedObject"].get("name") == node]
    times = sorted((one["lastTimestamp"], one["reason"]) for one in own if one.get("lastTimestamp"))
    latest = {reason: datetime.fromisoformat(time) for time, reason in times}
    for reason in latest.keys() & _NODE_EVENTS.keys():
        lifetime, problem_on = _NODE_EVENTS[reason]
        if latest[reason] >= max(now - lifetime, latest.get("Starting", latest[reason])):
            yield problem_on(node)


# Expiry dates

NOTICE: Final = timedelta(days=45)


class Expiry(NamedTuple):
    about: str
    day: str  # 2029-11-01
    fix: str


def expiring(expiries: Iterable[Expiry], now: datetime) -> Iterator[Problem]:
    """Yield a warning for each item that has expired, or will within the NOTICE period."""
    for one in expiries:
        left = date.fromisoformat(one.day) - now.date()
        if left <= NOTICE:
            symptom = "expiring" if left >= timedelta() else "expired"
            yield Problem(one.about, symptom, f"its expiry date is {one.day}", one.fix)


def end_of_life(minor: int, known: Mapping[str, str]) -> date:
    """Return the last day of security fixes for Kubernetes 1.`minor`.

    `known` maps versions such as `v1.36` to their end-of-life dates. Other versions are
    extrapolated at four months each.
    """
    days = {int(version.partition(".")[2]): day for version, day in known.items()}
    nearest = min(days, key=lambda other: abs(other - minor))
    return date.fromisoformat(days[nearest]) + (minor - nearest) * timedelta(days=122)


def k3s_expiry(nodes: Iterable[Json], known: Mapping[str, str]) -> Iterator[Expiry]:
    """Yield the end-of-life date of the oldest K3s version on these nodes."""
    versions = [node["status"].get("nodeInfo", {}).get("kubeletVersion", "") for node in nodes]
    if minors := [int(minor) for minor in re.findall(r"\bv1\.(\d\d)\.", " ".join(versions))]:
        day = end_of_life(min(minors), known)
        fix = suggest.ops(f"nodes upgrade v1.{min(minors) + 1}")
        yield Expiry(f"security support for K3s v1.{min(minors)}", str(day), fix)
