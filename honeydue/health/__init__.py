"""The rules that decide whether production is healthy, as pure functions.

Deploys, `ops status` and the heartbeat (the in-cluster monitoring pod) all use them. The heartbeat
mounts this package, suggest.py and cronsim into a plain Python image, so no other package can be
imported. Kubernetes objects are therefore passed as JSON. docs/reference/deploys.md has the
thresholds.
"""

from honeydue.health.expiry import Expiry, end_of_life, expiring, k3s_expiry
from honeydue.health.findings import ANYTHING, Finding
from honeydue.health.jobs import job_problem, runs_of
from honeydue.health.nodes import Death, dead_nodes, node_warnings
from honeydue.health.objects import Json, created, has_condition, last_edited, service_of
from honeydue.health.pods import (
    crash_warnings,
    describe_restarts,
    exit_count,
    is_unavailable,
    keeps_restarting,
    pod_failure,
    resource_warnings,
    stopped_service,
    without_ended,
)
from honeydue.health.redis import REDIS_STANDBY, read_redis_info, redis_problems, standby_problem
from honeydue.health.urls import OPEN, blocked_by_cloudflare

__all__ = [
    "ANYTHING",
    "OPEN",
    "REDIS_STANDBY",
    "Death",
    "Expiry",
    "Finding",
    "Json",
    "blocked_by_cloudflare",
    "crash_warnings",
    "created",
    "dead_nodes",
    "describe_restarts",
    "end_of_life",
    "exit_count",
    "expiring",
    "has_condition",
    "is_unavailable",
    "job_problem",
    "k3s_expiry",
    "keeps_restarting",
    "last_edited",
    "node_warnings",
    "pod_failure",
    "read_redis_info",
    "redis_problems",
    "resource_warnings",
    "runs_of",
    "service_of",
    "standby_problem",
    "stopped_service",
    "without_ended",
]
