"""The problems of pods, each with its likely cause and the line that fixes it.

The patterns match the messages of kubelet, containerd and the controllers of Kubernetes 1.34. Any
other message is shown in Kubernetes' own words.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Final, NamedTuple

from lightkube.models.core_v1 import ContainerState, ContainerStateWaiting, ContainerStatus
from lightkube.resources.apps_v1 import DaemonSet, Deployment, ReplicaSet
from lightkube.resources.batch_v1 import CronJob, Job
from lightkube.resources.core_v1 import Event, Node, Pod

from honeydue import commands, health
from honeydue.clients.durations import duration
from honeydue.clients.kubernetes import CLIENT_NAME, NAMESPACE
from honeydue.clients.objects import (
    condition,
    container_statuses,
    filled,
    has_ended,
    is_ours,
    is_terminating,
    is_true,
    label,
    metadata,
    name_of,
    namespace_of,
    node_of,
    state_of,
    status_of,
)
from honeydue.config.services import RUN

_USUAL_START: Final = 60  # seconds
_SETTLING: Final = 30  # seconds after a start, in which a pod need not be ready
_LONG_AGO: Final = datetime.min.replace(tzinfo=UTC)
_CRASHES: Final = 3  # then no further restart helps


@dataclass(frozen=True, kw_only=True)
class Objects:
    """Objects of a cluster at one moment. A kind that was not read is empty."""

    nodes: Sequence[Node] = ()
    pods: Sequence[Pod] = ()
    events: Sequence[Event] = ()
    deployments: Sequence[Deployment] = ()
    replica_sets: Sequence[ReplicaSet] = ()
    daemon_sets: Sequence[DaemonSet] = ()
    cron_jobs: Sequence[CronJob] = ()
    jobs: Sequence[Job] = ()


@dataclass(frozen=True)
class Finding:
    """One problem of a service, node or URL.

    `symptom` and `message`: Kubernetes' own word and sentence. `critical`: users or data are in
    danger, so somebody should wake up. `permanent`: waiting does not help. `log`: the last lines
    of the first pod."""

    about: str
    symptom: str
    message: str
    cause: str
    fix: str
    critical: bool = True
    permanent: bool = False
    unknown: bool = False  # the check itself got no answer
    blames_release: bool = False  # the release is the likely cause, so `fix` is a rollback
    unfinished_run: bool = False  # a deploy, a rollback or a Pulumi update did not finish
    pods: tuple[str, ...] = ()
    log: tuple[str, ...] = ()

    @staticmethod
    def of(problem: health.Problem) -> Finding:
        about, symptom, cause, fix, urgent = problem
        return Finding(about, symptom, "", cause, fix, critical=urgent)

    @property
    def title(self) -> str:
        many = f" ({len(self.pods)} pods)" if len(self.pods) > 1 else ""
        return f"{self.about}: {self.symptom}{many}"


class Fact(NamedTuple):
    """A line of the overview: `database   saved 5 h ago`."""

    name: str
    text: str


class Explanation(NamedTuple):
    """The cause and fix for messages that match `pattern`. Without a fix, a rollback is advised."""

    pattern: str
    cause: str
    fix: str = ""
    permanent: bool = False


_KUBECTL: Final = f"kubectl -n {NAMESPACE}"


def rebuild_images_command() -> str:
    return commands.pulumi("up --replace '**Command::release*'")


def _pull_rules(node: str) -> Sequence[Explanation]:
    set_token = commands.pulumi("config set --secret --path 'docker:registryAuth[0].password'")
    return (
        Explanation(
            "no space left", "the node's disk is full", commands.ops(f"nodes replace {node}")
        ),
        Explanation(
            r"\b40[13]\b|nauthorized|no basic auth|failed to authorize|denied|orbidden",
            "the registry refuses the nodes' credentials: their token is wrong, or has expired",
            f"{set_token} && {commands.pulumi('up')}",
            permanent=True,
        ),
        Explanation(
            r"refused|timeout|no route|unreachable|EOF|reset|deadline exceeded|\b(429|50[0234])\b|"
            r"no such host|server misbehaving|x509:|tls: ",
            "the node does not reach the registry",
            "start the registry; Kubernetes tries again by itself",
        ),
        Explanation(
            "not found|NotFound|manifest unknown|does not exist|name unknown",
            "the image is not in the registry",
            rebuild_images_command(),
            permanent=True,
        ),
    )


def _start_rules() -> Sequence[Explanation]:
    return (
        Explanation(
            r"(?i)(secret|configmap) \"[^\"]+\" not found|couldn't find key|non-existent",
            "a Secret or ConfigMap of the pod is missing in the cluster",
            commands.ops("repair"),
            permanent=True,
        ),
        Explanation(
            r"root|executable file not found|no such file|permission denied|exec format error",
            "the image cannot be started: its user must be a number, its command must exist",
            permanent=True,
        ),
    )


_SCHEDULING_RULES: Final = (
    Explanation(
        "Insufficient (memory|cpu|ephemeral-storage)",
        "the nodes that are Ready have no room for it",
        "bring back the missing node, or add one: docs/book/02-nodes-and-network.md#more-room",
    ),
    Explanation("", "no node takes it: one may be missing or cordoned", "kubectl get nodes"),
)


def _create_rules() -> Sequence[Explanation]:
    return (
        Explanation(
            "honeydue-images-",
            "the cluster runs only the images of honeydue:services, by digest",
            f"release with {commands.ops('deploy')}",
        ),
        Explanation(
            "violates PodSecurity", "its patch asks for more than a pod may", permanent=True
        ),
    )


def diagnose(objects: Objects, now: datetime | None = None) -> list[Finding]:
    """Return the problems of pods and their controllers. Critical findings come first."""
    now = now or datetime.now(UTC)
    events = sorted(objects.events, key=lambda event: event.lastTimestamp or _LONG_AGO)
    lost = {name_of(node) for node in objects.nodes if not is_true(node, "Ready")}
    findings = [
        *(_Pod(pod, events, now).diagnose() for pod in objects.pods if _lives(pod, lost)),
        *map(_replicaset, objects.replica_sets),
        *map(_deployment, objects.deployments),
    ]
    merged = _merged(finding for finding in findings if finding)
    return sorted(
        merged, key=lambda finding: (not finding.critical, finding.about, finding.symptom)
    )


def diagnose_pod(pod: Pod, events: Sequence[Event]) -> Finding | None:
    """Return None for a pod that is healthy, or that is still being created."""
    return _Pod(pod, events, datetime.now(UTC)).diagnose()


def is_one_off(pod: Pod) -> bool:
    """Return True for a pod of `ops run`, which reports its own problems."""
    return label(pod).endswith(RUN)


def _lives(pod: Pod, lost: set[str]) -> bool:
    """Return True when the pod should be ready. A lost node has a finding of its own."""
    return not (has_ended(pod) or is_terminating(pod) or is_one_off(pod) or node_of(pod) in lost)


def _merged(findings: Iterable[Finding]) -> list[Finding]:
    """One finding for all pods of a service that have the same problem."""
    merged: dict[tuple[str, str, str], Finding] = {}
    for finding in findings:
        key = (finding.about, finding.symptom, finding.cause)
        before = merged.get(key, replace(finding, pods=()))
        permanent = before.permanent or finding.permanent
        merged[key] = replace(finding, permanent=permanent, pods=(*before.pods, *finding.pods))
    return list(merged.values())


@dataclass(frozen=True)
class _Pod:
    pod: Pod
    events: Sequence[Event]  # oldest first
    now: datetime

    def diagnose(self) -> Finding | None:
        placed = condition(self.pod, "PodScheduled")
        if placed and placed.status == "False":
            return self._by(_SCHEDULING_RULES, "Pending", placed.message or "", "")
        status = next((one for one in container_statuses(self.pod) if not one.ready), None)
        if not status:
            return self._restarting()
        state = state_of(status)
        if state.running:
            # The others wait while an init container works.
            is_init = status in (status_of(self.pod).initContainerStatuses or ())
            return None if is_init else self._running(status, state.running.startedAt)
        return self._not_running(status, state)

    def _restarting(self) -> Finding | None:
        """Find a pod that looks healthy between its crashes."""
        pod = self.pod.to_dict()
        if not is_ours(self.pod) or not health.keeps_restarting(pod, self.now):
            return None
        return self._finding("keeps restarting", "", health.describe_restarts(pod))

    def _not_running(self, status: ContainerStatus, state: ContainerState) -> Finding | None:
        waiting = state.waiting or ContainerStateWaiting()
        if waiting.reason == "CrashLoopBackOff" or state.terminated:
            is_job = filled(self.pod.spec).restartPolicy == "Never"  # Its Job says how it ended.
            return None if is_job else self._crashed(status)
        return self._waiting(waiting.reason or "", waiting.message or "")

    def _waiting(self, reason: str, message: str) -> Finding | None:
        if "Image" in reason:
            message = self._event("Failed", "ailed to pull") or message
            rules = _pull_rules(node_of(self.pod))
            return self._by(rules, reason, message, "its image cannot be pulled")
        if "Error" in reason:
            return self._by(_start_rules(), reason, message, "its container cannot be started")
        for failure in ("FailedMount", "FailedCreatePodSandBox"):
            if said := self._event(failure):
                return self._by(_start_rules(), failure, said, "its node cannot start it")
        return None  # it is being created

    def _running(self, status: ContainerStatus, began: datetime | None) -> Finding | None:
        age = (self.now - (began or self.now)).total_seconds()
        if not status.started:
            if status.restartCount:
                return self._crashed(status)
            if age < _USUAL_START:
                return None
            cause = "it takes more than a minute"
            message = self._event("Unhealthy", "Startup probe")
            fix = commands.ops(f"logs {label(self.pod) or name_of(self.pod)}")
            return self._finding("starting", message, cause, fix, critical=False)
        if age < _SETTLING:
            return None
        message = self._event("Unhealthy", "Readiness probe")
        return self._finding("not ready", message, "it runs, but fails its health check")

    def _crashed(self, status: ContainerStatus) -> Finding:
        ended = state_of(status).terminated or (status.lastState or ContainerState()).terminated
        lived = "some time"
        if ended and ended.startedAt and ended.finishedAt:
            lived = duration((ended.finishedAt - ended.startedAt).total_seconds())
        count = status.restartCount
        code = ended.exitCode if ended else "unknown"
        message = f"exit code {code} after {lived}, restarts: {count}"
        if "startup probe" in self._event("Killing"):
            cause = "it did not start in time, and its last lines say what it waited for"
            return self._finding("startup probe failed", message, cause)
        symptom = "CrashLoopBackOff"
        cause = "it crashes, and its last lines say why"
        if ended and ended.reason == "OOMKilled":
            symptom = "OOMKilled"
            cause = "it needs more than the memory of its row in honeydue:services"
        return self._finding(symptom, message, cause, permanent=count >= _CRASHES - 1)

    def _by(
        self, rules: Sequence[Explanation], symptom: str, message: str, otherwise: str
    ) -> Finding:
        """Applies the first rule that matches."""
        describe = Explanation("", otherwise, f"{_KUBECTL} describe pod {name_of(self.pod)}")
        rule = next(rule for rule in (*rules, describe) if re.search(rule.pattern, message))
        return self._finding(symptom, message, rule.cause, rule.fix, permanent=rule.permanent)

    def _finding(
        self,
        symptom: str,
        message: str,
        cause: str,
        fix: str = "",
        *,
        critical: bool = True,
        permanent: bool = False,
    ) -> Finding:
        """Create a finding for this pod. Without a `fix`, a rollback is advised."""
        name = name_of(self.pod)
        service = label(self.pod) or name
        if not is_ours(self.pod):  # K3s's own: no release of ours changes them
            fix = f"kubectl -n {namespace_of(self.pod)} describe pod {name}"
        finding = Finding(
            service, symptom, short(message), cause, fix, critical, permanent, pods=(name,)
        )
        return _default_to_rollback(finding)

    def _event(self, reason: str, containing: str = "") -> str:
        """The newest message; "" when there is none."""
        for event in reversed(self.events):
            message = event.message or ""
            is_its_own = event.involvedObject.name == name_of(self.pod)
            if is_its_own and event.reason == reason and containing in message:
                return message
        return ""


def _default_to_rollback(finding: Finding) -> Finding:
    """Advise a rollback if the finding has no more specific fix."""
    if finding.fix:
        return finding
    return replace(finding, fix=commands.ops("rollback"), blames_release=True)


def _replicaset(replicaset: ReplicaSet) -> Finding | None:
    failure = condition(replicaset, "ReplicaFailure")
    if not failure or failure.status != "True" or filled(replicaset.spec).replicas == 0:
        return None
    message = failure.message or ""
    otherwise = Explanation("", "Kubernetes refuses its pods")
    rule = next(rule for rule in (*_create_rules(), otherwise) if re.search(rule.pattern, message))
    service = label(replicaset) or name_of(replicaset)
    finding = Finding(
        service, "FailedCreate", short(message), rule.cause, rule.fix, permanent=rule.permanent
    )
    return _default_to_rollback(finding)


def is_in_canary(deployment: Deployment) -> bool:
    """Return True if a deploy has paused this Deployment, and has not resumed it."""
    ours = [one for one in metadata(deployment).managedFields or () if one.manager == CLIENT_NAME]
    return bool(filled(deployment.spec).paused) and "f:paused" in str(
        [one.fieldsV1 for one in ours]
    )


def _deployment(deployment: Deployment) -> Finding | None:
    if not filled(deployment.spec).paused:
        return None
    name = name_of(deployment)
    if is_in_canary(deployment):
        cause = "one new pod serves unverified. If no deploy is running, it was interrupted"
        return _default_to_rollback(Finding(name, "paused for a canary", "", cause, ""))
    cause = "its rollout stands still, and no new release starts"
    return Finding(name, "paused", "", cause, f"{_KUBECTL} rollout resume deploy/{name}")


_REPEATED: Final = re.compile(
    r"(?:Back-off pulling image|Failed to pull image|failed to pull and unpack image|"
    r'failed to resolve reference) "[^"]*": |ErrImagePull: |rpc error: code = \w+ desc = '
)


def short(message: str) -> str:
    """One line without the repetitions of container runtimes. A long one loses its middle, because
    its cause is at the end."""
    line = re.sub(r"(sha256:[0-9a-f]{12})[0-9a-f]{52}", r"\1…", _REPEATED.sub("", message))
    line = " ".join(line.split())
    return line if len(line) <= 300 else f"{line[:150]} … {line[-150:]}"
