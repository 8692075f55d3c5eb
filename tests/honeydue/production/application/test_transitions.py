"""Property tests for generated services configs.

Connections are allowed before use and closed afterwards, and any config that deploys can also be
rebuilt from scratch.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product
from typing import Any, Final

import pytest
from hypothesis import Phase, example, given
from hypothesis import strategies as st

from honeydue.config.models import order, services
from honeydue.config.models.services import PRE_DEPLOY
from honeydue.config.operation import ALLOW_DANGER
from honeydue.production.application.workloads import service_ports
from tests.support import sample, sampling
from tests.support.network_policies import APPLE, FLANNEL, POLICY, is_open
from tests.support.program import cluster_with, rerun
from tests.support.recording import Recording
from tests.support.sample import read_services

pytestmark = pytest.mark.usefixtures("vendors")

Services = dict[str, dict[str, Any]]
IMAGE: Final = f"app@sha256:{'1f' * 32}"


def a_service(port: int = 8000, database: int = 5432, **fields: Any) -> dict[str, Any]:
    return {"image": IMAGE, "port": port, "egress": [database], **fields}


@st.composite
def service_configs(draw: st.DrawFn) -> Services:
    names = draw(st.lists(st.sampled_from("abcde"), min_size=2, unique=True))
    declared_services = {}
    for name in names:
        declared_services[name] = a_service(
            draw(st.sampled_from([8000, 8080])),
            draw(st.sampled_from([5432, 6432])),
            calls=draw(st.lists(st.sampled_from([*names, "redis"]), max_size=2, unique=True)),
            primary=name == names[0],
        )
        declared_services[name] |= draw(st.sampled_from([{}, {"hosts": [name]}]))
        declared_services[name] |= draw(st.sampled_from([{}, {"preDeploy": ["migrate"]}]))
    return declared_services


VALID: Final = service_configs().filter(
    lambda declared_services: not read_services(declared_services, "zone.test", "")[1]
)


def reached(declared_services: Services, name: str) -> set[str]:
    """Return the services that this one calls, directly or transitively."""
    names: set[str] = declared_services.keys() & declared_services[name].get("calls", ())
    for _ in declared_services:
        names |= {
            callee
            for n in names
            for callee in declared_services.keys() & declared_services[n].get("calls", ())
        }
    return names


@pytest.mark.sampled
@sampling.examples(150)
@given(service_configs())
def test_services_are_ordered_callees_first_or_rejected(declared_services: Services) -> None:
    read, errors = read_services(declared_services, "zone.test", "")
    circles = {
        name
        for name in declared_services
        if "preDeploy" in declared_services[name] and name in reached(declared_services, name)
    }
    assert {place for place, _, _ in errors} == {(name, "preDeploy") for name in circles}
    if errors:
        return
    before = order.predecessors(read)
    jobs = services.pre_deploy_jobs(read)
    for pod in services.with_pre_deploy_jobs(read):
        assert before[pod.name] <= set(list(before)[: list(before).index(pod.name)])
        for callee in declared_services.keys() & pod.calls:
            assert (callee in before[pod.name]) != (pod.name in reached(declared_services, callee))
    for job, other in product(jobs, before):
        assert job.name in before[job.service_name]
        is_needed = (
            any(other in reached(declared_services, any_job.service_name) for any_job in jobs)
            or other not in declared_services
        )
        is_earlier = other == job.name or (is_needed and other in before[job.name])
        assert is_earlier != (job.name in before[other])


def deploy(declared_services: Services, state: Recording) -> tuple[Recording, list[str]]:
    """Run the real program. Return its resources, and the cluster's timeline."""
    cluster = cluster_with(state)
    change = sample.config("services", declared_services)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(ALLOW_DANGER, "1")  # A change may remove a host.
        return rerun(patch, change, state=state, cluster=cluster), cluster.timeline


def is_ready_before(timeline: list[str], name: str, event: str) -> bool:
    """Return True if the service has been applied, and any rollout has finished, by then."""
    earlier = timeline[: timeline.index(event)]
    has_finished = f"{name} is ready" in earlier or f"{name} is rolling out" not in timeline
    return f"workloads-{name}" in earlier and has_finished


def needs(callers: Services, callees: Services) -> Iterator[tuple[str, str, int]]:
    """Yield the connections from the pods of one services config to those of another."""
    ports = {name: service["port"] for name, service in callees.items()} | {"redis": 6379}
    for name, service in callers.items():
        yield name, APPLE, service["egress"][0]
        for client, servers in (
            (name, service.get("calls", ())),
            (FLANNEL, service.get("hosts", [])),
        ):
            yield from ((client, server, ports[server]) for server in ports.keys() & servers)


def policies(recording: Recording) -> dict[str, Any]:
    return {policy.name: policy.inputs["spec"] for policy in recording.all(POLICY)}


@pytest.mark.gate
@pytest.mark.sampled
@sampling.examples(4, phases=[Phase.explicit, Phase.generate])
@given(VALID, VALID)
@example(  # A caller is renamed while its callee gets other ports.
    {"a": a_service(), "b": a_service(calls=["a"], hosts=["b"])},
    {"a": a_service(8080, 6432), "c": a_service(calls=["a"], preDeploy=["migrate"], primary=True)},
)
def test_each_pod_has_its_dependencies_on_first_deploy_and_on_update(
    old: Services, new: Services
) -> None:
    first, built = deploy(old, Recording())
    second, changed = deploy(new, first)

    # Pulumi updates same-named policies immediately, and deletes the rest after a successful run.
    meanwhile = policies(first) | policies(second)
    assert policies(first).items() <= meanwhile.items()
    for callers, callees in product((old, new), repeat=2):
        assert all(is_open(meanwhile.values(), *need) for need in needs(callers, callees))
    for need in set(needs(old, old)) - set(needs(new, new)):
        assert need[0] == FLANNEL or not is_open(policies(second).values(), *need)

    for name, removed in product(new, old.keys() - new.keys()):
        assert is_ready_before(changed, name, f"{removed} is stopped")

    for declared_services, recording, done in ((old, first, built), (new, second, changed)):
        opened = {item.urn for item in (*recording.all(POLICY), *recording.all("Service"))}
        for name in declared_services:
            assert opened <= recording.closure(recording.named(f"workloads-{name}"))
            migration = f"the Job {name}{PRE_DEPLOY} has run"
            start = migration if migration in done else f"workloads-{name}"
            for callee in (
                n
                for n in reached(declared_services, name)
                if name not in reached(declared_services, n)
            ):
                assert is_ready_before(done, callee, start)


@pytest.mark.sampled
@sampling.examples(100)
@given(st.lists(st.sampled_from([80, 3000, 8000, 8080]), min_size=1))
def test_a_service_keeps_the_port_of_its_old_callers(history: list[int]) -> None:
    ports = service_ports(8000, [4434], {8000: ("own", "http")})
    for port in history:
        new = service_ports(port, [], ports)
        assert ports.items() <= new.items()
        assert new[port][1] == new[80][1] == "http"
        ports = new
