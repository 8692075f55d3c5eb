"""Deletes what earlier releases have left in the cluster."""

from __future__ import annotations

import json
import re
from datetime import UTC, datetime, timedelta
from typing import Final

from honeydue.clients import jobs
from honeydue.clients.cluster import Cluster
from honeydue.clients.diagnosis import moment
from honeydue.clients.kubernetes import dig, is_true, name_of
from honeydue.clients.log_lines import masking
from ops.cluster.one_off import delete_ended
from ops.pulumi.stack import Stack, keep
from ops.terminal import say

_HASHED: Final = re.compile(r"honeydue-(config|files|secrets)(-[a-z0-9-]+)?-[0-9a-f]{10}")
_USERS: Final = ("ReplicaSet", "CronJob", "Job", "Pod")


def prune(stack: Stack, cluster: Cluster) -> None:
    """Deletes old ConfigMaps and Secrets. Keeps those that Pulumi's state or a workload names, also
    an old ReplicaSet for `kubectl rollout undo`. Keeps those of the last hour, which may belong to
    a running update."""
    delete_ended(cluster)
    objects = cluster.get("ConfigMap", "Secret", *_USERS)
    in_use = json.dumps([objects[kind] for kind in _USERS])
    unused = [
        (kind, name)
        for kind in ("ConfigMap", "Secret")
        for item in objects[kind]
        if _HASHED.fullmatch(name := name_of(item)) and name not in in_use
        if (created := moment(dig(item, "metadata", "creationTimestamp")))
        and datetime.now(UTC) - created > timedelta(hours=1)
    ]
    state = json.dumps(stack.state()) if unused else ""
    for kind, name in unused:
        if name not in state:
            cluster.delete(kind, name)


def delete_old_pre_deploy_jobs(stack: Stack, cluster: Cluster) -> None:
    """Deletes the ended Jobs of each `preDeploy` that does not belong to the running release. It
    has to run again when its release comes again."""
    current = (stack.outputs().get("preDeploy") or {}).values()
    for job in jobs.pre_deploy_jobs(cluster):
        if jobs.has_ended(job) and name_of(job) not in current:
            if is_true(job, "Failed"):  # Its log goes with it.
                mask, pods = masking(cluster), jobs.pods_of(cluster, name_of(job))
                log = "".join(cluster.log(name_of(pod)) for pod in pods)
                lines = "\n".join(map(mask, log.splitlines()))
                say(f"The whole log of {name_of(job)}: {keep(f'{name_of(job)}.log', lines)}")
            cluster.delete("Job", name_of(job), uid=job["metadata"]["uid"])
