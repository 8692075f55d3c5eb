"""What a deploy, a rollback and a repair say about production when they end."""

from __future__ import annotations

import json
import re
from typing import Any, Final

import pytest
from werkzeug.wrappers import Response

from honeydue.clients.kubernetes.client import NAME, NAMESPACE
from honeydue.health.pods import DECLARED
from honeydue.production.application.annotations import CHANGED_BY
from scripts.bench.__main__ import PHASES
from tests.support.fake_cluster import NO_RESPONSE, ago, pod
from tests.support.fake_production import CLOUDFLARE, HOST, NODES, FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_workloads import add_access_log, in_state, log_requests
from tests.support.histories import with_last

SERVICES: Final = ("api", "admin", "worker")
WORKER: Final = {"build": {"target": "api"}}


@pytest.fixture
def program(prod: FakeProduction) -> FakeProgram:
    """Give production three services, which run revision 2."""
    program = FakeProgram(prod)
    program.up({"services.admin": WORKER, "services.worker": WORKER})
    add_access_log(prod)
    for name in SERVICES:
        set_pods(prod, name, {2: 1})
    return program


def set_pods(prod: FakeProduction, name: str, ready: dict[int, int], replicas: int = 1) -> None:
    """Set the number of ready pods of each revision. The Deployment has the last one."""

    def manifest(own_name: str, revision: int, count: int) -> dict[str, Any]:
        annotations = {CHANGED_BY: str(revision), DECLARED: '{"replicas": 1}'}
        about = {"name": own_name, "namespace": NAMESPACE, "labels": {NAME: name}}
        return {
            "metadata": about | {"annotations": annotations},
            "spec": {"replicas": replicas, "selector": {}, "template": {}},
            "status": {"replicas": len(ready), "readyReplicas": count},
        }

    objects = prod.cluster.others
    objects[f"deployments/{name}"] = manifest(name, list(ready)[-1], sum(ready.values()))
    for revision in range(9):
        own = f"{name}-{revision}"
        objects[f"replicasets/{own}"] = manifest(own, revision, ready.get(revision, 0))


def ending(prod: FakeProduction) -> list[str]:
    """Return the lines after the last empty one, with single spaces."""
    return [" ".join(line.split()) for line in prod.output.rpartition("\n\n")[2].splitlines()]


@pytest.mark.usefixtures("program")
@pytest.mark.parametrize("command", ["deploy bbbbbbb", "rollback 2", "repair"])
def test_a_healthy_ending_is_short(prod: FakeProduction, command: str) -> None:
    assert prod.ops(f"{command} --yes") == 0
    verdict, services, *others = ending(prod)
    assert re.fullmatch(r"Production runs revision \d \(\w+\)\.", verdict)
    assert services == "services all are up: admin, api, worker"
    assert len(others) <= 3


def test_many_paths_fit_on_one_line_and_stay_in_the_history(
    prod: FakeProduction, program: FakeProgram
) -> None:
    paths = tuple(f"api /api/a-long-path/{number}/" for number in range(30))
    update = prod.pulumi.during_update

    def verify() -> None:
        update()
        results = {"passed_paths": paths, "observed_seconds": 60, "verification": " ".join(paths)}
        prod.set_history(with_last(program.history, **results))

    prod.pulumi.during_update = verify
    assert prod.ops("deploy bbbbbbb --yes") == 0
    assert max(map(len, prod.output.rpartition("\n\n")[2].splitlines())) <= 100
    assert re.search(r"verified +health checks, .*/0/.*, and 29 more\n", prod.output)
    assert re.search(r"observed +the new pods, for 60 s\n", prod.output)
    assert prod.ops("releases") == 0
    assert len(prod.output.splitlines()) == 1 + 2 * len(program.history.revisions)
    assert prod.ops("releases --json") == 0
    assert paths[-1] in prod.output


def test_the_releases_fit_80_columns_and_end_with_the_newest(
    prod: FakeProduction, program: FakeProgram
) -> None:
    assert prod.ops("deploy badbad0 --yes") == 3
    user, note = "treyt@Treys-MacBook-Pro-2.fritz.box", "a warning of many words " * 9
    newest = {"user": user, "commit": "c" * 40, "backup": "1234abcd", "notes": (note,)}
    prod.set_history(with_last(program.history, **newest))
    assert prod.ops("releases --limit 3") == 0
    assert max(map(len, prod.output.splitlines())) <= 80
    assert re.findall(r"(?m)^\d+", prod.output) == ["2", "3", "4"]
    assert user in prod.output
    assert " ".join(prod.output.split()).endswith(note.strip())
    assert prod.ops("releases --json") == 0
    assert [run["number"] for run in json.loads(prod.output)] == [4, 3, 2, 1]


def test_a_failed_rollback_says_what_is_down_and_what_each_service_runs(
    prod: FakeProduction, program: FakeProgram
) -> None:
    def crash() -> None:
        set_pods(prod, "api", {4: 1})
        set_pods(prod, "admin", {3: 1, 4: 0})
        set_pods(prod, "worker", {4: 0})
        prod.cluster.pods.append(in_state("w", "worker", waiting={"reason": "CrashLoopBackOff"}))

    program.up({"release": "bbbbbbb"})
    program.ends["aaaaaaa"], program.meanwhile = "fails halfway", crash
    assert prod.ops("rollback --yes") == 4
    assert ending(prod)[:4] == [
        "The rollback failed. Production runs parts of two releases.",
        "worker DOWN: the container crashes; see its last log lines",
        "admin up, but still runs revision 3 (bbbbbbb)",
        "api up, and runs revision 4 (aaaaaaa)",
    ]
    assert "\n  fix: " in prod.output.rpartition("\n\n")[2]


@pytest.mark.parametrize(
    ("parked", "has_cloudflare", "may_fail"),
    [((), True, True), (("honeydue-2",), True, False), (("honeydue-2",), False, True)],
    ids=["in DNS", "out of DNS", "unknown"],
)
def test_a_node_that_dies_during_a_rollback_is_named(
    prod: FakeProduction,
    program: FakeProgram,
    parked: tuple[str, ...],
    has_cloudflare: bool,
    may_fail: bool,
) -> None:
    program.up({"release": "bbbbbbb"})
    program.meanwhile = lambda: prod.cluster.health.update({"honeydue-2": NO_RESPONSE})
    prod.park(*parked)
    if not has_cloudflare:
        del prod.network.apps[CLOUDFLARE]
    assert prod.ops("rollback --yes") == 0
    verdict, node, *_, fix = ending(prod)
    assert verdict.endswith(", but needs attention.")
    assert node.startswith("honeydue-2 DOWN")
    assert ("Requests can fail" in node) == may_fail
    assert fix.endswith(": ops status")


@pytest.mark.usefixtures("program")
def test_a_deploy_that_was_rolled_back_needs_no_attention(prod: FakeProduction) -> None:
    assert prod.ops("deploy badbad0 --yes") == 3
    assert ending(prod)[:2] == [
        "The deploy failed, and was rolled back. Production runs revision 4 (aaaaaaa).",
        "services all are up: admin, api, worker",
    ]
    assert "fix" not in str(ending(prod))


def serve_errors_to_users(prod: FakeProduction) -> None:
    api = pod("api", "honeydue-1", **{NAME: "api"})
    api["metadata"]["creationTimestamp"] = ago(seconds=1)
    api["status"]["podIP"] = "10.42.0.5"
    prod.cluster.pods.append(api)
    log_requests(prod, 50, status=500, StartUTC=ago(seconds=-5))


@pytest.mark.parametrize(
    ("command", "code"),
    [("deploy bbbbbbb", 5), ("rollback 1", 5), ("deploy badbad0", 4)],
)
def test_an_ending_that_says_failing_is_no_success(
    prod: FakeProduction, program: FakeProgram, command: str, code: int
) -> None:
    program.meanwhile = lambda: serve_errors_to_users(prod)
    assert prod.ops(f"{command} --yes") == code
    assert "api FAILING: users get errors" in ending(prod)
    assert not program.history.unfinished
    assert len(prod.pulumi.updates) == (1 if code == 5 else 2), "a kept release is not undone"


@pytest.mark.parametrize("command", ["deploy bbbbbbb", "rollback 1", "repair"])
@pytest.mark.parametrize(("fault", "code"), [("no pod", 5), ("missing", 5), ("stopped", 0)])
def test_a_run_after_which_a_service_is_down_is_no_success(
    prod: FakeProduction, program: FakeProgram, command: str, fault: str, code: int
) -> None:
    update = prod.pulumi.during_update

    def update_and_break_api() -> None:
        update()
        set_pods(prod, "api", {2: 0}, replicas=0 if fault == "stopped" else 1)
        if fault == "missing":
            del prod.cluster.others["deployments/api"]

    prod.pulumi.during_update = update_and_break_api
    assert prod.ops(f"{command} --yes") == code
    assert ending(prod)[1].startswith("api DOWN")
    assert not program.history.unfinished


def test_a_service_that_should_have_no_pods_is_not_down(
    prod: FakeProduction, program: FakeProgram
) -> None:
    program.edit({"services.admin.replicas": 0, "services.job": WORKER | {"schedule": "0 3 * * *"}})
    del prod.cluster.others["deployments/admin"]
    held_back = prod.cluster.others["deployments/worker"]  # as during a move
    held_back["metadata"]["annotations"][DECLARED] = '{"replicas": 0}'
    held_back["spec"]["replicas"], held_back["status"] = 0, {}
    assert prod.ops("deploy bbbbbbb --yes") == 0
    assert "DOWN" not in prod.output


@pytest.mark.parametrize(("wanted", "is_counted"), [("bbbbbbb", True), ("--settings-only", False)])
def test_requests_are_counted_only_since_the_start_of_a_revision(
    prod: FakeProduction, program: FakeProgram, wanted: str, is_counted: bool
) -> None:
    program.up({"release": "ccccccc"})
    log_requests(prod, 5, StartUTC=ago(seconds=-600))
    assert prod.ops(f"deploy {wanted} --yes") == 0
    assert ("meanwhile" in prod.output) == is_counted


@pytest.mark.parametrize("seen_by", ["us", "users"])
def test_a_failed_release_that_still_serves_errors_is_failing(
    prod: FakeProduction, program: FakeProgram, seen_by: str
) -> None:
    def serve_errors() -> None:
        for name in SERVICES:
            set_pods(prod, name, {3: 1})
        if seen_by == "us":
            prod.network.apps[HOST] = Response(status=500)
        else:
            serve_errors_to_users(prod)

    program.meanwhile = serve_errors
    assert prod.ops("deploy badbad0 --yes --no-rollback") == 4
    verdict, api, *_ = ending(prod)
    assert verdict == "The deploy failed. Production runs the failed revision 3 (badbad0)."
    assert api.startswith("api FAILING: ")


def test_production_is_down_if_every_service_is_stopped(
    prod: FakeProduction, program: FakeProgram
) -> None:
    def stop() -> None:
        for name in SERVICES:
            set_pods(prod, name, {2: 0}, replicas=0)

    program.meanwhile = stop
    assert prod.ops("deploy badbad0 --yes --no-rollback") == 4
    assert ending(prod)[:2] == [
        "The deploy failed. Production is down.",
        "admin DOWN: it is stopped",
    ]


@pytest.mark.parametrize(("commit", "code"), [("bbbbbbb", 0), ("badbad0", 4)])
def test_an_unreadable_cluster_is_reported_and_keeps_the_exit_code(
    prod: FakeProduction, program: FakeProgram, commit: str, code: int
) -> None:
    program.meanwhile = lambda: prod.cluster.health.update(dict.fromkeys(NODES, NO_RESPONSE))
    assert prod.ops(f"deploy {commit} --yes --no-rollback") == code
    assert ending(prod)[1].startswith("cluster it could not be read")
    assert "all are up" not in prod.output


def test_a_failed_first_deploy_claims_nothing_that_it_has_not_checked(
    prod: FakeProduction, program: FakeProgram
) -> None:
    prod.deploy()
    program.meanwhile = lambda: set_pods(prod, "api", {1: 1})
    assert prod.ops("deploy badbad0 --yes --no-rollback") == 4
    assert ending(prod)[0] == "The deploy failed. Production has had no successful deploy yet."
    assert "all are up" not in prod.output


@pytest.mark.parametrize("stop", [{"stopped": True}, {"services.api.replicas": 0}])
def test_a_stop_that_the_operator_has_asked_for_needs_no_attention(
    prod: FakeProduction, program: FakeProgram, stop: dict[str, object]
) -> None:
    program.edit(stop)
    assert prod.ops("deploy --settings-only --yes") == 0
    verdict, api, *others = ending(prod)
    assert verdict.endswith("stopped as you asked.")
    assert api.startswith("api STOPPED")
    assert not any(line.startswith("fix:") for line in others)


@pytest.mark.usefixtures("program")
def test_the_last_phase_of_the_benchmark_ends_with_the_verdict(prod: FakeProduction) -> None:
    *_, marker = PHASES.values()
    assert prod.ops("deploy bbbbbbb --yes") == 0
    assert [line for line in prod.output.splitlines() if marker in line] == [ending(prod)[0]]


def test_a_drained_node_needs_no_attention(prod: FakeProduction, program: FakeProgram) -> None:
    program.up({"release": "bbbbbbb"})
    assert prod.ops("nodes drain honeydue-2 --yes") == 0
    prod.power_off("honeydue-2")

    assert prod.ops("rollback --yes") == 0

    assert "needs attention" not in prod.output
    assert "drained. To bring it back: ops nodes restart honeydue-2" in prod.output
