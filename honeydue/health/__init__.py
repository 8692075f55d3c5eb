"""The rules that decide whether production is healthy, as pure functions.

Deploys, `ops status` and the heartbeat (the in-cluster monitoring pod) all use them. The heartbeat
mounts this module, commands.py and cronsim into a plain Python image, so no other package can be
imported. Kubernetes objects are therefore passed as JSON. docs/decisions.md explains the
thresholds.
"""

from __future__ import annotations

import json
import math
import re
from collections import Counter
from collections.abc import Collection, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import date, datetime, timedelta
from typing import Any, Final, Literal, NamedTuple

from honeydue import commands

KUBECTL: Final = "kubectl -n honeydue"
SIGNIFICANCE: Final = 0.0005
"""The p-value below which a difference in error rates is significant.

It is this low because a canary's error rate is retested every second. In simulated deploys, 0.001
rejected about 1 % of good releases.
"""
ENOUGH_REQUESTS: Final = 20
"""The minimum number of requests for which an absence of errors is meaningful."""
QUIET_SECONDS: Final = 10
"""How long to observe a canary before concluding that there is too little traffic to judge it."""
OVERTIME_SECONDS: Final = 30
"""How long past `honeydue:verifySeconds` a canary may run while its result is unclear."""

Json = Mapping[str, Any]


# Requests


@dataclass(frozen=True)
class Request:
    """One HTTP request from Traefik's access log.

    `failed` is True if the response had a 5xx status that the client did not cause.
    """

    at: datetime
    address: str  # of the pod that responded; empty if there was none
    seconds: float
    failed: bool
    host: str = ""
    path: str = "/"  # without the query string
    backend: str = ""  # Traefik's name of the Service; empty if the request reached none


def read_access_log(log: str) -> Iterator[Request]:
    """Parse Traefik's JSON access log, skipping all other lines."""
    for line in log.splitlines():
        with suppress(ValueError, LookupError, TypeError):
            entry = json.loads(line)
            yield Request(
                at=datetime.fromisoformat(entry["StartUTC"]),
                address=entry.get("ServiceAddr", "").rpartition(":")[0],
                seconds=entry["Duration"] / 1e9,
                failed=entry["DownstreamStatus"] >= 500 and not _is_caused_by_the_client(entry),
                host=entry.get("RequestHost", ""),
                path=entry.get("RequestPath", "/").partition("?")[0],
                backend=entry.get("ServiceName", ""),
            )


def _is_caused_by_the_client(entry: Mapping[str, Any]) -> bool:
    """Return True if the client, not the application, caused this 5xx response.

    Traefik itself responds with 502 to an aborted upload, and with 500 to an aborted chunked upload
    or a malformed request. Anyone can send these, so they must not count against a release.
    """
    received = entry.get("RequestContentSize", 0)
    announced = entry.get("request_Content-Length")
    is_upload = bool(received) or entry.get("RequestMethod") in ("POST", "PUT", "PATCH")
    if entry["DownstreamStatus"] == 500:
        # Traefik's own response has no Content-Type. Older settings do not log that header.
        content_type = entry.get("origin_Content-Type")
        is_untyped = is_upload if content_type is None else not content_type
        return is_untyped and entry.get("OriginContentSize") == len("Internal Server Error")
    is_incomplete = announced != str(received) if announced else is_upload
    return entry["DownstreamStatus"] in (502, 504) and is_incomplete


def served_by(pods: Iterable[Json], requests: Iterable[Request]) -> list[Request]:
    """Return the requests that these pods served, excluding earlier pods with the same IP."""
    created = {
        pod["status"].get("podIP"): datetime.fromisoformat(pod["metadata"]["creationTimestamp"])
        for pod in pods
    }
    return [one for one in requests if one.address in created and one.at >= created[one.address]]


def failing_paths(requests: Iterable[Request]) -> list[tuple[str, int]]:
    """Return each path that had errors with its error count, most errors first."""
    return Counter(request.path for request in requests if request.failed).most_common()


# Errors


class Counts(NamedTuple):
    errors: int = 0
    requests: int = 0

    @staticmethod
    def of(requests: Collection[Request]) -> Counts:
        return Counts(sum(request.failed for request in requests), len(requests))

    @property
    def rate(self) -> float:
        return self.errors / self.requests if self.requests else 0

    def __str__(self) -> str:
        errors = "1 error" if self.errors == 1 else f"{self.errors:,} errors"
        requests = "1 request" if self.requests == 1 else f"{self.requests:,} requests"
        return f"{errors} in {requests}"


def users_get_errors(counts: Counts) -> bool:
    """Return True if at least 5 requests, and at least 5 % of them, have failed."""
    return counts.errors >= max(5, counts.requests / 20)


def errors_continue(requests: Iterable[Request], now: datetime) -> bool:
    """Return True if at least 5 % of the requests of the last 110 seconds have failed."""
    return Counts.of([one for one in requests if (now - one.at).total_seconds() < 110]).rate >= 0.05


def p_value(new: Counts, old: Counts) -> float:
    """Return the p-value for `new` having a higher error rate than `old`.

    This is the probability of at least this many errors in `new` if the true rates are equal
    (Fisher's exact test, one-sided).
    """
    errors = new.errors + old.errors
    all_ways = _log_choose(new.requests + old.requests, errors)
    return sum(
        math.exp(
            _log_choose(new.requests, own) + _log_choose(old.requests, errors - own) - all_ways
        )
        for own in range(new.errors, min(errors, new.requests) + 1)
    )


def _log_choose(total: int, chosen: int) -> float:
    return math.lgamma(total + 1) - math.lgamma(chosen + 1) - math.lgamma(total - chosen + 1)


def is_worse(new: Counts, old: Counts) -> bool:
    """Return True if `new` has significantly more errors than `old`."""
    return new.errors >= 3 and new.rate > old.rate and p_value(new, old) < SIGNIFICANCE


def judge_canary(
    new: Counts, old: Counts, seconds: float, period: float
) -> Literal["reject", "promote", "wait"]:
    """Decide whether to reject or promote a canary pod, or to keep observing it.

    `new` and `old` are the error counts of the canary and of the old pods. `seconds` is how long
    the canary has served, and `period` is the planned duration (`honeydue:verifySeconds`).
    """
    if is_worse(new, old):
        return "reject"
    if is_worse(old, new) or seconds >= period + OVERTIME_SECONDS:
        return "promote"
    if new.errors and p_value(new, old) < 0.3:  # Suspicious, but not yet significant.
        return "wait"
    per_second = (new.requests + old.requests) / max(seconds, 1)
    if seconds >= period:
        return "wait" if new.requests < 5 and per_second >= 1 else "promote"
    is_quiet = seconds >= QUIET_SECONDS and per_second * period < ENOUGH_REQUESTS
    return "promote" if is_quiet else "wait"


def baseline(requests: Collection[Request], now: datetime) -> Counts:
    """Return the pre-deploy error and request counts that a new release is compared against.

    If the last minute is significantly worse than `requests` overall, an outage has just begun,
    and only that minute is counted.
    """
    last_minute = Counts.of([one for one in requests if now - one.at < timedelta(minutes=1)])
    whole = Counts.of(requests)
    return last_minute if is_worse(last_minute, whole) else whole


def errors_have_risen(requests: Collection[Request], before: Counts) -> bool:
    """Return True if the error rate is significantly above `before` and has not recovered."""
    counts = Counts.of(requests)
    if not before.errors:  # A service that was quiet, or did not exist, is presumed to work.
        before = Counts(0, max(before.requests, ENOUGH_REQUESTS))
    if not (users_get_errors(counts) and is_worse(counts, before)):
        return False
    in_order = sorted(requests, key=lambda request: request.at)
    split = len(in_order) * 2 // 3
    earlier, recent = Counts.of(in_order[:split]), Counts.of(in_order[split:])
    # For example, the database was down for a moment.
    has_recovered = not is_worse(recent, before) and recent.rate <= earlier.rate / 3
    return not has_recovered


def describe_traffic(counts: Counts) -> str:
    """Format error and request counts for display, such as `0 errors in 214 requests`."""
    if counts.requests >= ENOUGH_REQUESTS:
        return str(counts)
    return "too little traffic to judge" + (f" ({counts})" if counts.errors else "")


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
    configure = commands.pulumi(f"config set --path honeydue:redis.memory {size}")
    grow = f"{configure} && {commands.ops('deploy --settings-only')}"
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
    return Problem(f"{node}'s disk", "nearly full", cause, commands.ops(f"nodes replace {node}"))


def _expiring_certificates(node: str) -> Problem:
    cause = "K3s renews them only when it restarts"
    fix = commands.ops(f"nodes restart {node}")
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
        fix = commands.ops(f"nodes upgrade v1.{min(minors) + 1}")
        yield Expiry(f"security support for K3s v1.{min(minors)}", str(day), fix)
