"""Is production well? If not, what is wrong, and which line fixes it.

All checks are asked at once, and one that gets no answer becomes a finding. To add a check, write a
function that yields findings, and name it in OF_THE_STACK or OF_THE_CLUSTER.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from itertools import chain, groupby
from typing import Final, Literal, NamedTuple, TypeVar

import yaml

from honeydue.errors import OpsError
from honeydue.k3s.upgrade import unsupported
from honeydue.kubernetes.catalogue import TAG_ANNOTATION
from ops.common import backups, certificates, registry, urls, usage
from ops.common.cluster import Cluster, Object, dig, is_true, name_of
from ops.common.diagnosis import BUILD_AGAIN, KINDS, Finding, diagnose
from ops.common.history import releases
from ops.common.logs import last_lines, masking
from ops.common.maintenance import Plan, unfinished
from ops.common.operation import Operation
from ops.common.rollout import DEPLOYMENT
from ops.common.settings import MOVE, unfinished_move
from ops.common.stack import Stack
from ops.common.terminal import ago, aligned, paint
from ops.common.vendors import Vendors

SERVICES: Final = ("api", "worker", "admin", "redis", "traefik")
NO_ANSWER: Final = "no answer"
_REBUILD: Final = "python -m ops rebuild"
LONGEST_MAINTENANCE: Final = timedelta(hours=1)
"""Of all nodes: about five minutes for each."""


@dataclass(frozen=True)
class Node:
    name: str
    manager: bool
    ready: bool
    voter: bool  # its etcd member has a vote
    fault: str  # of its API server; "" when it is healthy
    cordoned: bool


class Fact(NamedTuple):
    """A line of the overview: `database   saved 5 h ago`."""

    name: str
    text: str


Line = Fact | Finding


@dataclass(frozen=True)
class Status:
    stack: str
    facts: Sequence[Fact]
    findings: Sequence[Finding]
    nodes: Sequence[Node]
    services: Sequence[Fact]
    urls: Sequence[urls.Answer]

    @property
    def verdict(self) -> Literal["well", "not well", "unknown"]:
        """unknown: users get answers, but the cluster or a vendor gives none."""
        problems = {each.symptom for each in self.findings if each.grave}
        if any(each.wrong for each in self.urls) or problems - {NO_ANSWER}:
            return "not well"
        return "unknown" if problems else "well"


# Checks of the stack


def _under_way(stack: Stack) -> Iterator[Line]:
    if operation := Operation.of(stack):
        yield Fact("under way", str(operation))


def _last_update(stack: Stack) -> Iterator[Line]:
    for last in releases(stack.history(20))[:1]:
        said = f"{last.result} {ago(last.at)}: {last.message}"
        yield Fact("last update", said.removesuffix(": "))
        if last.result == "failed":
            cause = "it has done only a part of its work"
            yield Finding("`pulumi up`", "failed", "", cause, "python -m ops repair", grave=False)


def _unfinished(stack: Stack) -> Iterator[Line]:
    if stack.export().get("pending_operations"):
        cause = "it still runs, or it was killed. After a kill:"
        yield Finding("`pulumi up`", "unfinished", "", cause, "python -m ops repair", grave=False)


def _move(stack: Stack) -> Iterator[Line]:
    if move := stack.config().get(MOVE):
        yield Fact("move", f"users: {move['users']} cluster, worker: {move['worker']}")
    if fix := unfinished_move(stack):
        cause = "it still runs, or it was killed. Mails and push messages wait until it ends"
        yield Finding("`move`", "unfinished", "", cause, fix)


def _database(stack: Stack) -> Iterator[Line]:
    saved, findings = backups.check(stack)
    if saved:
        yield Fact("database", saved)
    yield from findings


# Checks of the cluster


@dataclass(frozen=True)
class Seen:
    """What a check can look at. `objects`: of all namespaces, by kind."""

    stack: Stack
    cluster: Cluster
    objects: Mapping[str, Sequence[Object]]
    nodes: Sequence[Node]


def _broken_nodes(seen: Seen) -> Iterator[Line]:
    managers = [node for node in seen.nodes if node.manager]
    voters = sum(node.voter and not node.fault for node in managers)
    etcd = f"etcd has {voters} of {len(managers)} members, and needs {len(managers) // 2 + 1}"
    servers = None if all(node.ready for node in seen.nodes) else _servers(seen.stack)
    for node in seen.nodes:
        fix = f"python -m ops nodes replace {node.name}"
        if not node.ready:
            cause = "its server is off, or K3s does not run there"
            if servers is not None and node.name not in servers:
                cause, fix = "Hetzner has no such server any more", _REBUILD
            yield Finding(node.name, "not Ready", node.fault, f"{cause}; {etcd}", fix)
        elif node.manager and (node.fault or not node.voter):
            cause = f"K3s does not work there as it should; {etcd}"
            yield Finding(node.name, "not healthy", node.fault, cause, fix)
        if node.cordoned:
            fix = f"kubectl uncordon {node.name}"
            yield Finding(node.name, "cordoned", "", "no pod starts there", fix, grave=False)


def _servers(stack: Stack) -> Sequence[str] | None:
    """Those at Hetzner; None: it does not answer, or the settings have no token."""
    try:
        return Vendors(stack.config(secrets=True)).servers(stack.name)
    except (OpsError, KeyError):
        return None


def _broken_pods(seen: Seen) -> Iterator[Line]:
    """With their last lines, and without any secret."""
    findings = diagnose(seen.objects)
    mask = masking(seen.cluster) if findings else str
    for each in findings:
        lines = last_lines(seen.cluster, each.pods[0]) if each.grave and each.pods else ()
        yield replace(each, said=mask(each.said), log=tuple(map(mask, lines)))


def _scaled_by_hand(seen: Seen) -> Iterator[Line]:
    """A plain `pulumi up` leaves it: Pulumi compares the settings with its state alone."""
    resources = seen.stack.export()["resources"]
    deployments = [each["inputs"] for each in resources if each["type"] == DEPLOYMENT]
    wanted = {name_of(each): dig(each, "spec", "replicas") for each in deployments}
    if move := seen.stack.config().get(MOVE):  # the settings are ahead of the state
        wanted["worker"] = None if unfinished_move(seen.stack) else int(move["worker"] == "new")
    for each in seen.objects["Deployment"]:
        pods, planned = dig(each, "spec", "replicas"), wanted.get(name_of(each))
        if planned is not None and pods != planned:
            cause = f"it is set to {pods} pods, and it should have {planned}"
            fix = "pulumi up --refresh"
            yield Finding(name_of(each), "scaled by hand", "", cause, fix, grave=not pods)


def _missing_images(seen: Seen) -> Iterator[Line]:
    try:
        images = registry.missing(seen.cluster)
    except OpsError as error:  # nobody should wake up for it
        yield Finding("the registry", NO_ANSWER, "", error.what, error.fix, grave=False)
        return
    for image in images:
        name = image.rpartition("/")[2].partition("@")[0]
        cause = "the registry has lost this image, so no new node can run it"
        yield Finding(name, "image is gone", "", cause, BUILD_AGAIN, grave=False)


def _old_k3s(seen: Seen) -> Iterator[Line]:
    nodes = seen.objects["Node"]
    running = {dig(each, "status", "nodeInfo", "kubeletVersion") for each in nodes}
    if why := unsupported(running - {None}):
        cause, _, fix = why.partition(". ")
        yield Finding("K3s", "old", "", cause, fix, grave=False)


def _old_traefik(seen: Seen) -> Iterator[Line]:
    """Its DaemonSet replaces no pod by itself (honeydue/kubernetes/traefik_values.py)."""
    for each in seen.objects["DaemonSet"]:
        status = each.get("status") or {}
        old = status.get("desiredNumberScheduled", 0) - status.get("updatedNumberScheduled", 0)
        if name_of(each) == "traefik" and old:
            cause = f"{old} nodes get the new ones while Cloudflare sends users to the others"
            fix = "python -m ops nodes upgrade"
            yield Finding("Traefik", "old settings", "", cause, fix, grave=False)


About = TypeVar("About")
Check = Callable[[About], Iterable[Line]]

OF_THE_STACK: Final[Mapping[str, Check[Stack]]] = {
    "the operation under way": _under_way,
    "Pulumi's history": _last_update,
    "Pulumi's state": _unfinished,
    "the move": _move,
    "the database's backups": _database,
}
OF_THE_CLUSTER: Final[Mapping[str, Check[Seen]]] = {
    "nodes": _broken_nodes,
    "pods": _broken_pods,
    "scaled services": _scaled_by_hand,
    "disks and memory": lambda seen: usage.check(seen.cluster),
    "certificates": lambda seen: certificates.check(seen.cluster),
    "images": _missing_images,
    "K3s": _old_k3s,
    "Traefik": _old_traefik,
}


# Asking


def read(stack: Stack) -> Status:
    """Whatever does not answer becomes a finding."""
    with ThreadPoolExecutor(16) as pool:  # they only wait
        of_the_stack = _ask(pool, OF_THE_STACK, stack)
        try:
            hosts = stack.outputs().get("urls") or {}
        except OpsError as error:
            return _without_state(stack, error)
        answers = pool.submit(urls.check, hosts)
        nodes, services, lines = _cluster(stack, pool)
        return _status(stack, nodes, services, [*lines, *of_the_stack], answers.result())


def _without_state(stack: Stack, error: OpsError) -> Status:
    """The settings name the URLs, too."""
    dns = yaml.safe_load(stack.file.read_text())["config"].get("honeydue:dns") or {}
    hosts = {name: f"https://{dns[name]}" for name in ("api", "admin", "landing") if name in dns}
    lost = Finding("Pulumi's state", NO_ANSWER, "", error.what, error.fix)
    return _status(stack, [], [], [lost], urls.check(hosts))


def _status(
    stack: Stack,
    nodes: Sequence[Node],
    services: Sequence[Fact],
    lines: Sequence[Line],
    answers: Sequence[urls.Answer],
) -> Status:
    facts = [each for each in lines if isinstance(each, Fact)]
    findings = [each for each in lines if isinstance(each, Finding)]
    findings += _broken_urls(answers)
    if answers and not nodes and not any(each.status for each in answers):
        findings = [_nothing_answers(answers[0])]
    findings.sort(key=lambda each: not each.grave)
    return Status(stack.name, facts, findings, nodes, services, answers)


def _nothing_answers(answer: urls.Answer) -> Finding:
    cause = "production is down, or this machine has no network"
    fix = f"open {answer.url} on your phone"
    return Finding("Cloudflare and the nodes", NO_ANSWER, answer.wrong, cause, fix)


def _broken_urls(answers: Sequence[urls.Answer]) -> Iterator[Finding]:
    """One for all that answer the same."""
    wrong = sorted((each for each in answers if each.wrong), key=_trouble)
    for (status, cause, fix), same in groupby(wrong, _trouble):
        names = ", ".join(each.url for each in same)
        yield Finding(names, str(status or NO_ANSWER), "", cause, fix)


def _trouble(answer: urls.Answer) -> tuple[int, str, str]:
    return answer.status, answer.wrong.removeprefix(f"{answer.status}: "), answer.fix


def _cluster(
    stack: Stack, pool: ThreadPoolExecutor
) -> tuple[Sequence[Node], Sequence[Fact], Sequence[Line]]:
    try:
        with Cluster.open(stack) as cluster:
            health = pool.map(cluster.health, cluster.servers)
            kinds = (*KINDS, "statefulsets", "daemonsets")
            objects = cluster.get(*kinds, everywhere=True)
            faults = dict(zip(cluster.servers, health, strict=True))
            nodes = _nodes(cluster, {name_of(each): each for each in objects["Node"]}, faults)
            lines = _ask(pool, OF_THE_CLUSTER, Seen(stack, cluster, objects, nodes))
            return nodes, _services(objects), _at_work(unfinished(cluster), lines)
    except OpsError as error:
        return [], [], [_no_cluster(stack, error)]


def _ask(pool: ThreadPoolExecutor, checks: Mapping[str, Check[About]], of: About) -> Iterator[Line]:
    """All begin now. Whoever reads the lines waits for them."""

    def ask(name: str) -> list[Line]:
        try:
            return list(checks[name](of))
        except OpsError as error:
            return [Finding(name, NO_ANSWER, "", error.what, error.fix)]

    return chain.from_iterable(pool.map(ask, checks))


def _nodes(
    cluster: Cluster, known: Mapping[str, Object], faults: Mapping[str, str]
) -> Sequence[Node]:
    return [
        Node(
            name,
            manager=name in cluster.servers,
            ready=is_true(known.get(name), "Ready"),
            voter=is_true(known.get(name), "EtcdIsVoter"),
            fault=faults.get(name, ""),
            cordoned=bool(dig(known.get(name), "spec", "unschedulable")),
        )
        for name in (*cluster.servers, *cluster.workers)
    ]


def _services(objects: Mapping[str, Sequence[Object]]) -> Sequence[Fact]:
    kinds = ("Deployment", "StatefulSet", "DaemonSet")
    known = {name_of(each): each for kind in kinds for each in objects[kind]}
    return [Fact(name, _pods(known[name])) for name in SERVICES if name in known]


def _pods(service: Object) -> str:
    """`3 of 3 ready, release 237c6b8`"""
    status = service.get("status") or {}
    ready = status.get("readyReplicas") or status.get("numberReady") or 0
    wanted = dig(service, "spec", "replicas") or status.get("desiredNumberScheduled") or 0
    pods = f"{ready} of {wanted} ready"
    release = dig(service, "metadata", "annotations", TAG_ANNOTATION)
    text = f"{pods}, release {release}" if release else pods
    return text if ready >= wanted else paint(text, "red")


def _at_work(plan: Plan | None, lines: Iterable[Line]) -> Sequence[Line]:
    """`ops nodes` takes nodes away on purpose, so nobody should wake up for them."""
    if plan is None:
        return list(lines)
    verb = f"nodes {plan.verb}"
    cause = f"it began {ago(plan.began)}, and still runs or was killed. After a kill:"
    unended = Finding(f"`{verb}`", "unfinished", "", cause, f"python -m ops {verb}", grave=False)
    if datetime.now(UTC) - plan.began > LONGEST_MAINTENANCE:
        return [unended, *lines]
    mild = (replace(each, grave=False) if isinstance(each, Finding) else each for each in lines)
    return [unended, *mild]


def _no_cluster(stack: Stack, error: OpsError) -> Finding:
    """Hetzner knows whether the servers are lost, or Pulumi's state."""
    cause, *said = map(str.strip, error.what.splitlines())  # of each node, and usually the same
    fix, servers = error.fix, _servers(stack)
    if servers == [] and stack.outputs():
        cause, fix = "Hetzner has none of its servers", _REBUILD
    elif servers and not stack.export()["resources"]:
        cause = f"{', '.join(servers)} exist, and Pulumi's state does not know them"
        fix = _REBUILD
    return Finding("the cluster", NO_ANSWER, "".join(said[:1]), cause, fix)


# Showing


def screen(status: Status) -> str:
    color = {"well": "green", "not well": "red", "unknown": "yellow"}[status.verdict]
    parts = [f"honeyDue {status.stack}: {paint(status.verdict, color)}"]
    parts += map(explain, status.findings)
    nodes = [(node.name, _state(node)) for node in status.nodes]
    if overview := [*status.facts, *nodes, *status.services]:
        parts.append("\n".join(aligned(overview)))
    if status.urls:
        parts.append(urls.as_table(status.urls))
    return "\n\n".join(parts)


def _state(node: Node) -> str:
    if not node.ready:
        return paint("not Ready", "red")
    healthy = not node.manager or (node.voter and not node.fault)
    return "Ready" if healthy else paint("not healthy", "red")


def explain(finding: Finding) -> str:
    """What is wrong, why, and the line that fixes it."""
    lines = [("said", finding.said), *(("log", line) for line in finding.log)]
    lines += [("cause", finding.cause), ("fix", finding.fix)]
    indented = [f"    {name:<6} {text}" for name, text in lines if text]
    return "\n".join([paint(finding.title, "red" if finding.grave else "yellow"), *indented])
