"""`python -m ops move`: users, the worker and its queue come here from the production before.

both answer users → only this one does → the old worker ends → its queue is copied → the new worker
starts → `pulumi up` with the final settings

`--back` is the same in the other direction. The production before stays as it is, so this can be
killed at any moment and run again.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import Annotated, Any, Final
from urllib.parse import urlsplit

import typer

from honeydue import stacks
from honeydue.cloudflare.zone import EDGE_SECONDS
from honeydue.errors import OpsError
from ops.common import urls
from ops.common.apply import Outcome
from ops.common.cluster import Cluster, dig, name_of
from ops.common.command import Commands, Here, Yes
from ops.common.operation import alone
from ops.common.production import REDIS, Production
from ops.common.settings import STANDBY, Change, write
from ops.common.stack import Stack
from ops.common.terminal import confirmed, duration
from ops.common.vendors import Vendors

SSL: Final = "honeydue:dns.ssl"
PATIENCE: Final = 300  # seconds, for a worker to end or to start
QUIET_MINUTES: Final = range(1, 55)  # of an hour: reminders are due when it is full


app = Commands()


@app.add
def move(
    stack: Here,
    kubeconfig: Annotated[str, typer.Argument(help="Of the production before this one.")],
    *,
    back: Annotated[bool, typer.Option("--back", help="Send them back there.")] = False,
    yes: Yes = False,
) -> Outcome:
    """Bring users and the worker here from the production before. They notice nothing."""
    with Production.open(kubeconfig) as before, Cluster.open(stack) as cluster:
        here = Production(cluster)
        source, target = (here, before) if back else (before, here)
        _check_ready(target)
        where = f"{'back to' if back else 'from'} {next(iter(before.cluster.servers.values()))}"
        if not confirmed(f"Move users and the worker {where}?", yes=yes):
            return Outcome(1, "unchanged")
        with alone(stack, "move"):
            _send_users(stack, here=not back)
            _hand_over_the_worker(source, target)
            _up(stack, {STANDBY: "true"} if back else {STANDBY: None, SSL: None})
    answers = urls.check(stack.outputs()["urls"], patience=urls.PATIENCE)
    print(f"\n{urls.as_table(answers)}\n")
    if back:
        print(f"Users are where they were. To move again: python -m ops move {kubeconfig}")
    else:
        print(f"Users are here. The way back: python -m ops move --back {kubeconfig}")
    return Outcome(5 if any(each.wrong for each in answers) else 0, "done")


def _check_ready(production: Production) -> None:
    for service in ("api", "admin"):
        workload = production.workload(service)
        if (dig(workload, "status", "readyReplicas") or 0) < workload["spec"]["replicas"]:
            raise OpsError(
                f"{service} is not ready where users would go, so they stay",
                f"kubectl -n {workload['metadata']['namespace']} describe deployment {service}",
            )


def _up(stack: Stack, change: Change) -> None:
    write(stack, change)
    stack.up(message="move")


# Users


def _send_users(stack: Stack, *, here: bool) -> None:
    """Exchanges the names of the DNS records of both productions. Nothing is deleted."""
    vendors = Vendors(stack.config(secrets=True))
    dns = stack.config()["honeydue:dns"]
    usual = stacks.hosts(stack.name, dns["zone"])
    hosts = [dns.get(key, usual[key]) for key in stacks.HOSTS]
    waiting = {stacks.standby(host, dns["zone"]): host for host in hosts}
    own = {each.get("id") for each in stack.export()["resources"]}
    records = vendors.records()

    def named(names: Collection[str], *, ours: bool) -> list[dict[str, Any]]:
        return [r for r in records if r["inputs"]["name"] in names and (r["id"] in own) == ours]

    coming, leaving = named(waiting, ours=here), named(hosts, ours=not here)
    if not coming and not named(hosts, ours=here):
        raise OpsError("no DNS record waits for users", f"pulumi up --stack {stack.name}")
    names = {each["inputs"]["name"] for each in coming}
    if not here and not _answer(names):
        # The old servers may speak http only. This changes how Cloudflare asks all servers.
        _up(stack, {SSL: "flexible"})
    if not _answer(names):
        raise OpsError(
            "Cloudflare gets no answer from the servers where users would go, so they stay",
            "python -m ops status; do the firewall and Traefik let Cloudflare in?",
        )
    # Cloudflare takes no other record beside a CNAME.
    by_themselves = {
        waiting.get(each["inputs"]["name"], each["inputs"]["name"])
        for each in (*coming, *leaving)
        if each["inputs"]["type"] == "CNAME"
    }
    first = [each for each in leaving if each["inputs"]["name"] in by_themselves]
    with phase("both productions answer users"):
        for each in first:
            vendors.rename(each, stacks.standby(each["inputs"]["name"], dns["zone"]))
        for each in coming:
            vendors.rename(each, waiting[each["inputs"]["name"]])
        time.sleep(EDGE_SECONDS if coming else 0)
    with phase("only the new one does" if here else "only the old one does"):
        for each in leaving:
            vendors.rename(each, stacks.standby(each["inputs"]["name"], dns["zone"]))
        time.sleep(EDGE_SECONDS if leaving else 0)


def _answer(hosts: Collection[str]) -> bool:
    """Whether servers answer at these names. They know no such host, and say 404."""
    answers = urls.check({host: f"https://{host}" for host in hosts})
    return all(0 < each.status < 500 for each in answers)


# The worker


def _hand_over_the_worker(source: Production, target: Production) -> None:
    """Two workers would send each reminder twice, and none would miss those of a full hour."""
    if (minute := datetime.now(UTC).minute) not in QUIET_MINUTES:
        with phase("reminders of the full hour go out first"):
            time.sleep(60 * ((61 - minute) % 60))
    with phase("the worker ends"):
        _scale(source, 0)
    with phase("its queue is copied"):
        queue = _redis(source, EXPORT)
        if queue != "{}":
            _scale(target, 0)  # a task that runs already must not come a second time
            _redis(target, IMPORT, queue)
            _redis(source, FORGET, queue)
    with phase("the worker starts at the other side"):
        _scale(target, 1)


def _scale(production: Production, replicas: int) -> None:
    """Returns when so many pods of the worker are there, and ready."""
    worker, cluster = production.workload("worker"), production.cluster
    where = f"--namespace={worker['metadata']['namespace']}"
    cluster.kubectl("scale", f"deployment/{name_of(worker)}", f"--replicas={replicas}", where)
    labels = ",".join(f"{k}={v}" for k, v in worker["spec"]["selector"]["matchLabels"].items())
    limit = time.monotonic() + PATIENCE
    while time.monotonic() < limit:
        pods = dig(cluster.find("pods", f"--selector={labels}", where), "items") or []
        ready = [pod for pod in pods if dig(pod, "status", "containerStatuses", 0, "ready")]
        if len(pods) == len(ready) == replicas:
            return
        time.sleep(1)
    raise OpsError(
        f"the worker has {len(pods)} pods after {duration(PATIENCE)}, and should have {replicas}",
        "python -m ops status; then run the same again",
    )


# The queue: Asynq's keys (github.com/hibiken/asynq, internal/base). Two Redis of different versions
# do not read each other's DUMP, so a key becomes the commands that write it.
EXPORT: Final = """\
local commands = {}
local function add(...) commands[#commands + 1] = {...} end
for _, key in ipairs(redis.call('KEYS', 'asynq:{*')) do
  local kind = redis.call('TYPE', key).ok
  if kind == 'hash' then
    add('HSET', key, unpack(redis.call('HGETALL', key)))
  elseif kind == 'list' then
    for _, id in ipairs(redis.call('LRANGE', key, 0, -1)) do
      add('LREM', key, '0', id)
      add('RPUSH', key, id)
    end
  elseif kind == 'zset' then
    local found = redis.call('ZRANGE', key, 0, -1, 'WITHSCORES')
    for i = 1, #found, 2 do add('ZADD', key, found[i + 1], found[i]) end
  elseif string.find(key, ':unique:', 1, true) then
    add('SET', key, redis.call('GET', key), 'PX', tostring(redis.call('PTTL', key)))
  end
end
local queues = 'asynq:queues'
if #commands > 0 then add('SADD', queues, unpack(redis.call('SMEMBERS', queues))) end
return cjson.encode(commands)
"""
IMPORT: Final = """\
for _, command in ipairs(cjson.decode(ARGV[1])) do redis.call(unpack(command)) end
return 'OK'
"""
FORGET: Final = """\
for _, command in ipairs(cjson.decode(ARGV[1])) do
  local name, key = command[1], command[2]
  if name == 'LREM' then redis.call(unpack(command))
  elseif name == 'ZADD' then redis.call('ZREM', key, command[4])
  elseif name == 'HSET' or name == 'SET' then redis.call('DEL', key) end
end
return 'OK'
"""
_CLI: Final = (
    'read -r REDISCLI_AUTH; [ "$REDISCLI_AUTH" ] && export REDISCLI_AUTH || unset REDISCLI_AUTH; '
    'exec redis-cli -n "$1" -x EVAL "$2" 0'
)


def _redis(production: Production, script: str, argument: str = "") -> str:
    """Runs a script in its Redis. The password goes by standard input, where no list of processes
    shows it."""
    redis, url = production.workload(REDIS), urlsplit(production.variable("REDIS_URL"))
    database = url.path.strip("/") or "0"
    where = f"--namespace={redis['metadata']['namespace']}"
    what = ("exec", "--stdin", where, f"{redis['kind']}/{name_of(redis)}", "--")
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), -1)
    with production.cluster.start(
        *what, "sh", "-c", _CLI, "sh", database, script, encoding="latin-1", **pipes
    ) as child:
        out, err = child.communicate(f"{url.password or ''}\n{argument}")
    if child.returncode or not out.startswith(("OK", "[", "{")):
        said = (err or out).strip().splitlines()[-1:] or ["it said nothing"]
        raise OpsError(f"Redis did not copy the queue: {said[0]}", "run the same again")
    return out.rstrip("\n")


@contextmanager
def phase(what: str) -> Iterator[None]:
    began = time.monotonic()
    print(f"  {what:<44}", end="", flush=True)
    yield
    print(f"{duration(time.monotonic() - began):>7}")
