"""Cuts off a node of a rehearsal with real containers, and measures what the others' users get."""

from __future__ import annotations

import ssl
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Final, NamedTuple

import httpx

from honeydue.health.requests import SLOW_SECONDS
from rehearsal import serve
from rehearsal.home import Home
from tests.support.actions import KUBECTL, objects
from tests.support.operator import Operator
from tests.support.user import User

API: Final = "api.honeydue.test"
PER_SECOND: Final = 10
LEAD_SECONDS: Final = 5
"""For how long requests are sent before the node is cut off."""
REDIS_CLI: Final = (*KUBECTL, "exec", "deployment/redis", "--", "redis-cli")


class Post(NamedTuple):
    """A request that queues a task. Times are in seconds since the node was cut off."""

    sent: float
    ended: float
    task: str  # empty if the request failed


@dataclass(frozen=True)
class Outage:
    posts: list[Post]

    @property
    def failed(self) -> int:
        return sum(not post.task for post in self.posts)

    @property
    def slow(self) -> int:
        return sum(post.ended - post.sent > SLOW_SECONDS for post in self.posts if post.task)

    @property
    def last_failure(self) -> float:
        return max((post.sent for post in self.posts if not post.task), default=0)

    def lost(self, queued: set[str]) -> list[Post]:
        return [post for post in self.posts if post.task and post.task not in queued]


def node_of(operator: Operator, service: str) -> str:
    return next(
        str(pod["spec"]["nodeName"])
        for pod in objects(operator, "pods").values()
        if pod["metadata"]["labels"]["app.kubernetes.io/name"] == service
        and "deletionTimestamp" not in pod["metadata"]
    )


def queued_tasks(operator: Operator) -> set[str]:
    return set(operator.must(*REDIS_CLI, "ZRANGE", "asynq:{default}:scheduled", "0", "-1").split())


def wait_for_the_standby(operator: Operator) -> None:
    User(operator).soon(lambda: "state=online" in operator.run(*REDIS_CLI, "INFO").out)


def cut_off(operator: Operator, node: str, requests: int = 1000) -> Outage:
    """Silence the node while requests go directly to the others, as Cloudflare would send them."""
    home = Home(operator.home)
    tls = ssl.create_default_context()
    tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
    tls.load_cert_chain(home.edge_ca.with_name("edge.crt"), home.edge_ca.with_name("edge.key"))
    survivors = [address for name, address in operator.addresses().items() if name != node]
    zero = time.monotonic() + LEAD_SECONDS

    def post(address: str) -> Post:
        sent, url = time.monotonic() - zero, f"https://{address}/api/reminders?in=24h"
        try:
            response = client.post(url, headers={"Host": API}, extensions={"sni_hostname": API})
            task = response.raise_for_status().text
        except httpx.HTTPError:
            task = ""
        return Post(sent, time.monotonic() - zero, task)

    limits = httpx.Limits(max_connections=None)
    with (
        httpx.Client(verify=tls, trust_env=False, timeout=10, limits=limits) as client,
        ThreadPoolExecutor(200) as pool,
    ):
        posts = []
        for number in range(-LEAD_SECONDS * PER_SECOND, requests):
            time.sleep(max(0, zero + number / PER_SECOND - time.monotonic()))
            if number == 0:
                silenced = pool.submit(
                    serve.control, serve.place(home).hcloud, "PUT", f"/silent/{node}"
                )
            posts.append(pool.submit(post, survivors[number % len(survivors)]))
    silenced.result()
    return Outage([future.result() for future in posts])


def reconnect(operator: Operator, node: str) -> None:
    """Bring the node back, and wait until its old pods are gone and it has an api pod again."""
    result = operator.rehearsal("reconnect", node)
    assert result.code == 0, result.text

    def is_settled() -> bool:
        time.sleep(2)
        listed = operator.run(*KUBECTL, "get", "pods,nodes")
        return not (listed.code or "Terminating" in listed.out or "NotReady" in listed.out)

    User(operator).soon(is_settled)
    for verb in ("restart", "status"):
        operator.must(*KUBECTL, "rollout", verb, "deployment/api")
    wait_for_the_standby(operator)
