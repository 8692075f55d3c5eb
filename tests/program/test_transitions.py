"""Property tests for generated services configs.

Connections are allowed before use and closed afterwards, and any config that deploys can also be
rebuilt from scratch.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product
from typing import Any, Final

import pytest
from hypothesis import HealthCheck, Phase, example, given, settings
from hypothesis import strategies as st

from honeydue.application.traefik_middlewares import Middlewares
from honeydue.application.workloads import service_ports
from honeydue.config import order, service_parsing, services
from honeydue.config.services import PRE_DEPLOY
from tests.settings import sample

from .conftest import nothing
from .production import vendor
from .recording import Recorded, Recording
from .steps import Steps
from .test_kubernetes_network import APPLE, FLANNEL, POLICY, is_open
from .test_whole_program import run_again

Rows = dict[str, dict[str, Any]]
IMAGE: Final = f"app@sha256:{'1f' * 32}"


def a_row(port: int = 8000, database: int = 5432, **fields: Any) -> dict[str, Any]:
    return {"image": IMAGE, "port": port, "egress": [database], **fields}


def pages_of(name: str) -> list[Any]:
    return [{"errors": {"status": ["500"], "service": {"name": name, "port": 80}}}]


@st.composite
def tables(draw: st.DrawFn) -> Rows:
    names = draw(st.lists(st.sampled_from("abcde"), min_size=2, unique=True))
    rows = {}
    for name in names:
        rows[name] = a_row(
            draw(st.sampled_from([8000, 8080])),
            draw(st.sampled_from([5432, 6432])),
            calls=draw(st.lists(st.sampled_from([*names, "redis"]), max_size=2, unique=True)),
            primary=name == names[0],
        )
        pages = {"hosts": [name], "middlewares": pages_of(draw(st.sampled_from(names)))}
        rows[name] |= draw(st.sampled_from([{}, {"hosts": [name]}, pages]))
        rows[name] |= draw(st.sampled_from([{}, {"preDeploy": ["migrate"]}]))
    return rows


VALID: Final = tables().filter(lambda rows: not service_parsing.read(rows, "zone.test", "")[1])


def reached(rows: Rows, name: str) -> set[str]:
    """Return the services that this one calls, directly or transitively."""
    names: set[str] = rows.keys() & rows[name].get("calls", ())
    for _ in rows:
        names |= {callee for n in names for callee in rows.keys() & rows[n].get("calls", ())}
    return names


@settings(max_examples=300, deadline=None, derandomize=True, suppress_health_check=[*HealthCheck])
@given(tables())
def test_services_are_ordered_callees_first_or_rejected(rows: Rows) -> None:
    read, errors = service_parsing.read(rows, "zone.test", "")
    circles = {name for name in rows if "preDeploy" in rows[name] and name in reached(rows, name)}
    assert {place for place, _, _ in errors} == {(name, "preDeploy") for name in circles}
    if errors:
        return
    before = order.predecessors(read)
    jobs = services.pre_deploy_jobs(read)
    for pod in services.with_pre_deploy_jobs(read):
        assert before[pod.name] <= {*list(before)[: list(before).index(pod.name)]}
        for callee in rows.keys() & pod.calls:
            assert (callee in before[pod.name]) != (pod.name in reached(rows, callee))
    for job, other in product(jobs, before):
        assert job.name in before[job.service_name]
        is_needed = (
            any(other in reached(rows, some.service_name) for some in jobs) or other not in rows
        )
        is_earlier = other == job.name or (is_needed and other in before[job.name])
        assert is_earlier != (job.name in before[other])


def deploy(rows: Rows, state: Recording) -> tuple[Recording, list[str]]:
    """Run the real program. Return its resources, and the order of resources and steps."""
    steps = Steps()

    def made(resource: Recorded) -> Any:
        steps.done.append(resource.name)
        return vendor(resource)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Middlewares, "_validate", nothing)
        patch.setattr("honeydue.release.run.TRAEFIK_SECONDS", 0)
        change = sample.config("services", rows)
        return run_again(patch, change, state=state, outputs=made, steps=steps), steps.done


def needs(callers: Rows, callees: Rows) -> Iterator[tuple[str, str, int]]:
    """Yield the connections from the pods of one services config to those of another."""
    ports = {name: row["port"] for name, row in callees.items()} | {"redis": 6379}
    for name, row in callers.items():
        yield name, APPLE, row["egress"][0]
        pages = [entry["errors"]["service"]["name"] for entry in row.get("middlewares", ())]
        for client, servers in (
            (name, row.get("calls", ())),
            (FLANNEL, row.get("hosts", []) + pages),
        ):
            yield from ((client, server, ports[server]) for server in ports.keys() & servers)


def policies(recording: Recording) -> dict[str, Any]:
    return {policy.name: policy.inputs["spec"] for policy in recording.all(POLICY)}


@pytest.mark.gate
@settings(
    max_examples=8,
    deadline=None,
    derandomize=True,
    suppress_health_check=[*HealthCheck],
    phases=[Phase.explicit, Phase.generate],
)
@given(VALID, VALID)
@example(  # A caller is renamed while its callee gets other ports.
    {"a": a_row(), "b": a_row(calls=["a"], hosts=["b"], middlewares=pages_of("a"))},
    {"a": a_row(8080, 6432), "c": a_row(calls=["a"], preDeploy=["migrate"], primary=True)},
)
def test_each_pod_has_its_dependencies_on_first_deploy_and_on_update(old: Rows, new: Rows) -> None:
    first, built = deploy(old, Recording())
    second, changed = deploy(new, first)

    # Pulumi updates what keeps its name at once, and deletes the rest after a run that succeeds.
    meanwhile = policies(first) | policies(second)
    assert policies(first).items() <= meanwhile.items()
    for callers, callees in product((old, new), repeat=2):
        assert all(is_open(meanwhile.values(), *need) for need in needs(callers, callees))
    for need in {*needs(old, old)} - {*needs(new, new)}:
        assert need[0] == FLANNEL or not is_open(policies(second).values(), *need)

    for rows, recording, done in ((old, first, built), (new, second, changed)):
        opened = {item.urn for item in (*recording.all(POLICY), *recording.all("Service"))}
        for name in rows:
            assert opened <= recording.closure(recording.named(f"workloads-{name}"))
            assert done.index(f"{name} is ready") < done.index("retirement")
            starts = [done.index(s) for s in (name + PRE_DEPLOY, f"workloads-{name}") if s in done]
            for callee in (n for n in reached(rows, name) if name not in reached(rows, n)):
                assert done.index(f"{callee} is ready") < min(starts)
        for middleware in recording.all("Middleware"):
            callee = middleware.inputs["spec"]["errors"]["service"]["name"]
            assert done.index(f"{callee} is ready") < done.index(middleware.name)


@given(st.lists(st.sampled_from([80, 3000, 8000, 8080]), min_size=1))
def test_a_service_keeps_the_port_of_its_old_callers(history: list[int]) -> None:
    ports = service_ports(8000, [4434], {8000: ("own", "http")})
    for port in history:
        new = service_ports(port, [], ports)
        assert ports.items() <= new.items()
        assert new[port][1] == new[80][1] == "http"
        ports = new
