"""A cluster that is plain tables. Its API answers what the program asks; no time passes."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any
from urllib.parse import parse_qs, urlsplit

import pytest

from honeydue.clients import waiting
from honeydue.clients.cluster import ETCD, Cluster
from honeydue.clients.kubernetes import Answer, dig
from honeydue.k3s.releases import CARRIED

HEALTHY = Answer(200, "[+]ping ok\n[+]etcd ok\nreadyz check passed\n")
SILENT = Answer(0, "no answer")


def node(name: str, *, manager: bool = True) -> dict[str, Any]:
    number = name.rpartition("-")[2]
    conditions = {"Ready": "True"} | ({"EtcdIsVoter": "True"} if manager else {})
    return {
        "metadata": {"name": name, "labels": {ETCD: "true"} if manager else {}},
        "status": {
            "addresses": [{"type": "ExternalIP", "address": f"203.0.113.{number}"}],
            "conditions": [{"type": t, "status": s} for t, s in conditions.items()],
            "nodeInfo": {
                "kubeletVersion": CARRIED.version,
                "kernelVersion": "6.8",
                "bootID": number,
            },
        },
    }


def pod(name: str, where: str, owner: str = "ReplicaSet", **labels: str) -> dict[str, Any]:
    about = {"name": name, "namespace": "honeydue", "uid": name, "labels": labels}
    return {
        "metadata": {**about, "ownerReferences": [{"kind": owner}]},
        "spec": {"nodeName": where},
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]},
    }


@dataclass
class FakeCluster(Cluster):
    """Managers honeydue-1 to -3, all healthy; each test spoils what it is about."""

    listed: dict[str, Any] = field(
        default_factory=lambda: {f"honeydue-{i}": node(f"honeydue-{i}") for i in (1, 2, 3)}
    )
    health: dict[str, Answer] = field(default_factory=dict)
    """Node → what its own API server says instead of HEALTHY."""
    members: dict[str, str] = field(default_factory=dict)
    """Of etcd, beside those that have a node: the node's name → the member's."""
    pods: list[Any] = field(default_factory=list)
    evictable: Callable[[str], bool] = lambda _: True
    asked: list[tuple[str, str, Any]] = field(default_factory=list)
    """What was changed."""
    clock: float = 0.0
    later: dict[float, Callable[[], object]] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.servers = {f"honeydue-{i}": f"https://203.0.113.{i}:6443" for i in (1, 2, 3)}
        self.answering = "honeydue-1"
        self.others: dict[str, Any] = {}
        """All other objects, by kind and name: `configmaps/operation`. A text is a page."""

    def own_the_clock(self, monkeypatch: pytest.MonkeyPatch) -> None:
        """From now on `wait_until` advances `clock`, and does not sleep."""
        monkeypatch.setattr(waiting, "sleep", self._sleep)
        monkeypatch.setattr(waiting, "monotonic", lambda: self.clock)

    def _sleep(self, seconds: float) -> None:
        self.clock += seconds
        for moment in sorted(m for m in self.later if m <= self.clock):
            self.later.pop(moment)()

    def ask_one(self, server: str, method: str, where: str, body: Any = None) -> Answer:
        own = self.health.get(f"honeydue-{server.removesuffix(':6443')[-1]}", HEALTHY)
        if where.startswith("/readyz") or not own.ok:
            return own
        if method != "GET":
            self.asked.append((method, where, body))
        url = urlsplit(where)
        *_, kind, name = url.path.split("/")
        if name == "info":
            peers = ["https://10.10.1.14:2380"]
            members = [{"name": member, "peerURLs": peers} for member in self.members.values()]
            return _ok(members=members)
        if "nodes" in (kind, name):
            return self._nodes(method, name, body)
        if name == "pods":
            return self._listed_pods(parse_qs(url.query))
        if kind != "pods" and name != "eviction":
            return self._other(method, kind, name, body, listed=where.endswith("?"))
        gone = name if method == "DELETE" else kind if self.evictable(kind) else ""
        self.pods = [pod for pod in self.pods if pod["metadata"]["name"] != gone]
        return _ok()

    def _other(self, method: str, kind: str, name: str, body: Any, *, listed: bool) -> Answer:
        if listed:
            return _ok(items=[item for key, item in self.others.items() if key.startswith(name)])
        if method == "POST":
            body["metadata"]["creationTimestamp"] = datetime.now(UTC).isoformat(timespec="seconds")
            body["metadata"]["uid"] = str(len(self.asked))
            there = self.others.setdefault(f"{name}/{body['metadata']['name']}", body)
            return _ok(**body) if there is body else Answer(409, '{"message": "already exists"}')
        uid = dig(self.others, f"{kind}/{name}", "metadata", "uid")
        if (dig(body, "preconditions", "uid") or dig(body, "metadata", "uid")) not in (None, uid):
            return Answer(409, '{"message": "Precondition failed"}')
        stored = (self.others.pop if method == "DELETE" else self.others.get)(
            f"{kind}/{name}", None
        )
        if stored is None:
            return Answer(404, "")
        if method == "PATCH":
            stored["data"] = {k: v for k, v in (stored["data"] | body["data"]).items() if v}
        return Answer(200, stored) if isinstance(stored, str) else _ok(**stored)

    def _listed_pods(self, query: dict[str, list[str]]) -> Answer:
        (field,), (label,) = query.get("fieldSelector", [""]), query.get("labelSelector", ["="])
        key, _, value = label.partition("=")
        return _ok(
            items=[
                pod
                for pod in self.pods
                if field in ("", f"spec.nodeName={pod['spec']['nodeName']}")
                and pod["metadata"]["labels"].get(key, "") == value
            ]
        )

    def _nodes(self, method: str, name: str, body: Any) -> Answer:
        if method == "POST":
            self.listed[body["metadata"]["name"]] = {**body, "status": {}}
        if method == "DELETE":
            self.listed.pop(name, None)
            self.members.pop(name, None)
        if method == "PATCH":
            self.listed[name] |= body
        if name == "nodes":
            return _ok(items=[*self.listed.values()])
        return _ok() if name in self.listed else Answer(404, "{}")


def _ok(**document: Any) -> Answer:
    return Answer(200, json.dumps(document))
