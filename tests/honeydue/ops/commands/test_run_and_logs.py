"""Test `ops run` and `ops logs`, also with dropped connections and lost pods."""

from __future__ import annotations

import io
import os
import re
import threading
import time
from collections.abc import Iterator
from contextlib import nullcontext, redirect_stdout, suppress
from datetime import UTC, datetime, timedelta
from itertools import chain, repeat
from typing import Any
from unittest import mock

import httpx2
import pytest
from lightkube.resources.core_v1 import Pod

from honeydue.clients.kubernetes.client import NAME
from honeydue.config.models.services import RUN
from honeydue.errors import OpsError, UnreachableError
from honeydue.ops import cli
from honeydue.ops.cluster.container_log import ContainerLog, LogLine
from honeydue.ops.cluster.one_off import OneOff
from honeydue.ops.commands.run import pod_for
from tests.support.declared import declared, pod, selects, workloads
from tests.support.fake_cluster import pod as running_pod
from tests.support.fake_cluster import typed
from tests.support.fake_production import FakeProduction
from tests.support.fake_workloads import OneOffPods, add_deployment, add_log, log_line


def test_an_interrupted_log_resumes_without_lost_or_repeated_lines() -> None:
    texts = {"01.1": "a", "02.1": "b", "02.2": "b", "02.3": "c"}
    lines = [log_line(seconds, text).encode() for seconds, text in texts.items()]

    def respond(where: str, **_: object) -> Iterator[bytes]:
        if "sinceTime=2026-12-26T03%3A00%3A02Z" in where:
            yield from lines[1:]
            return
        yield from lines[:3]
        raise UnreachableError("the connection was reset")

    log, read = (
        ContainerLog(mock.Mock(lines=respond), typed(Pod, running_pod("api", "")), "api"),
        [],
    )
    for _ in range(3):
        with suppress(UnreachableError):
            for line in log.read():
                read.append(line.text)
    assert b"".join(read) == b"a\nb\nb\nc\n"


def test_logs_are_sorted_and_masked_and_a_missing_one_is_reported(
    prod: FakeProduction, capsys: pytest.CaptureFixture[str]
) -> None:
    add_log(
        prod, "api-1", log_line("01.0", "first hunter2hunter2"), log_line("03.0", "third \x1b[2J")
    )
    add_log(prod, "api-pre-deploy-1", log_line("02.0", "second"))
    add_log(prod, "worker-1", log_line("02.5", "another service"))
    add_log(prod, "api-2", "failed to create fsnotify watcher\n")
    data = {"TOKEN": "aHVudGVyMmh1bnRlcjI="}
    prod.cluster.others["secrets/x"] = {"metadata": {"name": "x"}, "data": data}
    assert cli.main(["logs", "api"]) == 1
    out, err = capsys.readouterr()
    assert [text.split(maxsplit=4)[4] for text in out.splitlines()] == [
        "first [secret]",
        "second",
        "third  [2J",
    ]
    assert "Could not read the log of api-2: failed to create" in err


def test_the_options_of_logs_select_the_lines(prod: FakeProduction) -> None:
    add_log(prod, "api-1", log_line("01.0", "an ERROR"), log_line("02.0", "a request"))
    (status,) = prod.cluster.pods[0]["status"]["containerStatuses"]
    status.update(restartCount=1, lastState={"terminated": {"exitCode": 1}})
    queries = []

    def respond(request: httpx2.Request) -> httpx2.Response:
        if request.url.path.endswith("/log"):
            queries.append(request.url.params)
        return prod.cluster.respond(request)

    prod.network.kubernetes = respond

    assert prod.ops("logs api --previous --since 2026-12-26T02:00Z --grep error") == 0

    (query,) = queries
    assert (query["previous"], query["sinceTime"]) == ("true", "2026-12-26T02:00:00Z")
    assert "tailLines" not in query
    assert "an ERROR" in prod.output
    assert "a request" not in prod.output


def test_followed_logs_include_the_pods_of_a_rollout_and_repeat_no_line(
    prod: FakeProduction,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster, threads = prod.cluster, set(threading.enumerate())
    deadline = time.monotonic() + 120

    def replace_the_pod(name: str) -> None:
        new = running_pod(name, "honeydue-1", **{NAME: "api"})
        new["status"]["containerStatuses"] = [{"name": "api", "state": {"running": {}}}]
        cluster.others[f"{name}/log"] = log_line("01.0", f"{name} has started")
        cluster.pods = [new]

    class Terminal(io.StringIO):
        """Replaces each pod once its log is shown, and presses Ctrl-C when none is followed."""

        def flush(self) -> None:
            assert time.monotonic() < deadline
            if "api-new" not in self.getvalue():
                replace_the_pod("api-new")
            elif set(threading.enumerate()) - threads:
                cluster.pods = []
            else:
                raise KeyboardInterrupt

    monkeypatch.setattr("honeydue.ops.cluster.log_reader._BUFFER_SECONDS", 0.005)
    replace_the_pod("api-old")
    with redirect_stdout(Terminal()) as terminal:
        assert cli.main(["logs", "api", "--follow"]) == 130
    assert re.findall(r"(\S+) has started", terminal.getvalue()) == ["api-old", "api-new"]


def test_run_overrides_the_entrypoint_and_passes_on_the_exit_code(prod: FakeProduction) -> None:
    prod.refuses("run api -- fix", "has not been deployed yet")
    add_deployment(prod, "api")
    pods = OneOffPods(prod, code=7)
    prod.refuses("run api", "the command is missing")
    prod.refuses("run apu -- fix", "choose one of api")

    assert prod.ops("run api --entrypoint sh") == 7

    assert pods.container["command"] == ["sh"]


def test_ctrl_c_removes_a_one_off_pod(prod: FakeProduction) -> None:
    add_deployment(prod, "api")
    pods = OneOffPods(prod)
    respond = prod.network.kubernetes

    def interrupt(request: httpx2.Request) -> httpx2.Response:
        if request.url.path.endswith("/log"):
            raise KeyboardInterrupt
        return respond(request)

    prod.network.kubernetes = interrupt
    assert prod.ops("run api -- fix") == 130
    (created,) = pods.created
    assert prod.cluster.pods == []
    assert created["metadata"]["labels"][NAME] == f"api{RUN}"


def test_no_deploy_or_drain_removes_a_one_off_pod() -> None:
    label = f"api{RUN}"
    for deployment in declared().all("Deployment"):
        assert not selects(deployment.inputs["spec"]["selector"], label)
    budgets = [budget.inputs["spec"] for budget in declared().all("PodDisruptionBudget")]
    (budget,) = (budget for budget in budgets if selects(budget["selector"], label))
    assert budget["minAvailable"] > 100, "however many commands run, none may be evicted"


@pytest.mark.parametrize("listed", [None, typed(Pod, {"status": {"phase": "Failed"}})])
def test_a_lost_pod_fails_the_command_and_is_not_recreated(listed: Any) -> None:
    cluster = mock.Mock(find=lambda *_: listed)
    with pytest.raises(OpsError, match="check its effects"):
        OneOff(cluster, "api-run-1", "api").copy_output(with_input=False)
    cluster.request.assert_not_called()


def one_off(*states: str) -> OneOff:
    """Simulate a one-off pod that passes through these states and has no readable log."""
    pods = [
        typed(Pod, {"status": {"containerStatuses": [{"state": {state: {"exitCode": 7}}}]}})
        for state in states
    ]
    cluster = mock.Mock(**{"find.side_effect": chain(pods, repeat(pods[-1]))})
    cluster.lines.side_effect = OpsError("the kubelet does not know this pod")
    return OneOff(cluster, "api-run-1", "api")


def test_a_closed_pipe_does_not_stop_the_command(capsys: pytest.CaptureFixture[str]) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    run = one_off("running", "terminated")
    with (
        open(writer, "w") as pipe,
        redirect_stdout(pipe),
        mock.patch.object(ContainerLog, "read", return_value=[mock.Mock(text=b"a row\n")]),
    ):
        run.copy_output(with_input=False)
    assert run.exit_code() == 7
    assert capsys.readouterr().err.count("The command is still running") == 1


def test_an_unreadable_log_does_not_stop_the_command_or_lose_its_exit_code(
    capsys: pytest.CaptureFixture[str],
) -> None:
    run = one_off("running", "running", "terminated")
    with mock.patch("time.sleep"):
        run.copy_output(with_input=False)
    assert run.exit_code() == 7
    assert "output may be missing" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("output", "is_broken"),
    [(b"error: connection reset", True), (b"cannot attach a container in a completed pod", False)],
)
def test_interrupted_input_is_a_failure(output: bytes, is_broken: bool) -> None:
    kubectl = mock.Mock(stderr=io.BytesIO(output), returncode=1, wait=lambda: 1)
    with (
        mock.patch("time.sleep"),
        mock.patch(
            "honeydue.ops.cluster.one_off.started_kubectl", return_value=nullcontext(kubectl)
        ),
        pytest.raises(OpsError, match="input was interrupted") if is_broken else nullcontext(),
    ):
        one_off("terminated").copy_output(with_input=True)


def test_a_terminal_gets_the_lines_from_before_kubectl_had_connected(
    capsys: pytest.CaptureFixture[str],
) -> None:
    now = datetime.now(UTC)
    missed = LogLine(now - timedelta(hours=1), b"3 rows could not be fixed\n")
    shown = LogLine(now + timedelta(hours=1), b"done\n")
    kubectl = mock.Mock(communicate=lambda: (None, b""))
    with (
        mock.patch("honeydue.ops.cluster.one_off._ATTACH_TIME", timedelta()),
        mock.patch(
            "honeydue.ops.cluster.one_off.started_kubectl", return_value=nullcontext(kubectl)
        ),
        mock.patch.object(ContainerLog, "read", side_effect=[[], [missed, shown]]),
    ):
        one_off("running", "terminated").attach_the_terminal()
    assert capsys.readouterr().out == "3 rows could not be fixed\n"


def test_run_pod_is_the_services_pod_without_ports_probes_and_sidecars() -> None:
    template = pod(next(workload for name, workload in workloads().items() if name.endswith("api")))
    spec = pod_for(template, ["sh", "-c", "echo $(date) $$"]).to_dict()
    (container,), (own,) = spec["containers"], template["containers"]
    assert container.pop("args") == ["sh", "-c", "echo $$(date) $$$$"]
    assert container.items() <= own.items()
    assert own.keys() - container.keys() == {
        "ports",
        "lifecycle",
        "startupProbe",
        "readinessProbe",
        "livenessProbe",
    }
    assert spec["volumes"] == template["volumes"]
