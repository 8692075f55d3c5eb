"""What the heartbeat sees in its tests: an in-memory cluster with a simulated clock."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from datetime import UTC, datetime, timedelta
from email.message import Message
from io import BytesIO
from typing import Any
from urllib.error import HTTPError

from honeydue.config.versions import SUPPORTED_UNTIL
from honeydue.health.urls import request_headers
from honeydue.production.alerts.healthchecks import Alert
from honeydue.production.alerts.heartbeat import CLUSTER_RULES, NAMESPACE_RULES
from honeydue.production.alerts.monitor import Monitor, MonitorConfig

START = datetime(2027, 1, 5, 12, tzinfo=UTC)
MINUTE = timedelta(minutes=1)
READY = {"conditions": [{"type": "Ready", "status": "True"}]}
CONFIG = MonitorConfig(
    cluster="honeydue",
    stack="prod",
    nodes=["node-1"],
    deployments=["api"],
    urls=[],
    redis=None,
    expiries=[],
    k3s_support=SUPPORTED_UNTIL,
)


def item(name: str, at: datetime = START - 600 * MINUTE, **fields: Any) -> Any:
    about = {"name": name, "labels": {"app.kubernetes.io/name": name}}
    return {"metadata": about | {"creationTimestamp": at.isoformat()}, "spec": {}} | fields


def is_permitted(path: str) -> bool:
    """Apply the heartbeat's RBAC rules to a GET request."""
    match = re.match(r"/(?:api|apis/([^/]+))/v\w+/(?:namespaces/([^/]+)/)?([^?]+)", path)
    assert match
    group, namespace, rest = match.groups("")
    kind, _, rest = rest.partition("/")
    name, _, subresource = rest.partition("/")
    resource = f"{kind}/{subresource}" if subresource else kind
    verb = "get" if name else "list"
    name = name or path.partition("fieldSelector=metadata.name=")[2]
    rules: list[Any] = [*CLUSTER_RULES, *NAMESPACE_RULES.get(namespace, [])]
    return any(
        group in rule["api_groups"]
        and resource in rule["resources"]
        and verb in rule["verbs"]
        and name in rule.get("resource_names", [name])
        for rule in rules
    )


class World:
    """A healthy production. The access log outlasts `heal`."""

    def __init__(self) -> None:
        self.now = START
        self.log: list[tuple[datetime, int]] = []
        self.users_per_minute = 30
        self.split_checks = 0
        self.urgent_alert, self.warning_alert = Alert(), Alert()
        self.heal()

    def heal(self) -> None:
        self.status = 200
        self.clients = 5
        self.forbidden: list[str] = []
        self.container: Any = {"restartCount": 0, "started": True, "state": {"running": {}}}
        pod = READY | {"podIP": "10.42.0.5", "containerStatuses": [self.container]}
        self.objects: Any = defaultdict(
            list,
            nodes=[item("node-1", status=READY | {"nodeInfo": {"kubeletVersion": "v1.36.6"}})],
            deployments=[item("api", spec={"replicas": 1}, status={"readyReplicas": 1})],
            pods=[item("api", status=pod)],
        )

    def get(self, path: str) -> str:
        if not is_permitted(path) or any(part in path for part in self.forbidden):
            raise HTTPError(path, 403, "Forbidden", Message(), BytesIO())
        if (kind := path.partition("?")[0].rpartition("/")[2]) != "log":
            return json.dumps({"items": self.objects[kind]})
        entry = {"ServiceAddr": "10.42.0.5:80", "Duration": 1, "RequestPath": "/reset/s3cret"}
        own = entry | {"StartUTC": self.now.isoformat(), "DownstreamStatus": 200}
        own["request_Content-Type"] = request_headers()["Content-Type"]
        return f"{json.dumps(own)}\n" * self.split_checks + "\n".join(
            json.dumps(
                entry
                | {"StartUTC": at.isoformat(), "DownstreamStatus": status}
                | {"ClientHost": f"192.0.2.{number % self.clients}"}
            )
            for number, (at, status) in enumerate(self.log)
            if self.now - at < 5 * MINUTE
        )

    def after(self, minutes: int, *, urgent: bool = True) -> list[str]:
        """Return the text of each ping that reports a failure, and "" for each success."""
        pings = []
        for _ in range(minutes):
            self.now += MINUTE
            self.log += [(self.now, self.status)] * self.users_per_minute
            found = Monitor(CONFIG, self.get).problems(self.now)
            own = [problem for problem in found if problem.critical == urgent]
            alert = self.urgent_alert if urgent else self.warning_alert
            pings += alert.pings(own, {problem.hides for problem in found})
        return ["" if is_success else text for is_success, text in pings]
