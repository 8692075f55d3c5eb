"""Test dropped connections and lost pods, which a rehearsal cannot produce on demand."""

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

import pytest
from lightkube.resources.core_v1 import Pod

from honeydue.clients.kubernetes.client import NAME
from honeydue.errors import OpsError, UnreachableError
from ops import cli
from ops.cluster.container_log import ContainerLog, LogLine
from ops.cluster.one_off import OneOff, run_once
from ops.commands.logs import logs
from ops.commands.run import pod_for
from tests.support.declared import declared, pod, selects, workloads
from tests.support.fake_cluster import FakeCluster, typed
from tests.support.fake_cluster import pod as running_pod
from tests.support.minimal_stack import Production


def line(seconds: str, text: str) -> bytes:
    return f"2026-12-26T03:00:{seconds}Z {text}\n".encode()


def test_an_interrupted_log_resumes_without_lost_or_repeated_lines() -> None:
    lines = [line("01.1", "a"), line("02.1", "b"), line("02.2", "b"), line("02.3", "c")]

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
            for log_line in log.read():
                read.append(log_line.text)
    assert b"".join(read) == b"a\nb\nb\nc\n"


def test_logs_are_sorted_and_masked_and_a_missing_one_is_reported(
    production: Production, capsys: pytest.CaptureFixture[str]
) -> None:
    texts = {
        "api-1": [line("01.0", "first hunter2hunter2"), line("03.0", "third \x1b[2J")],
        "api-pre-deploy-1": [line("02.0", "second")],
        "worker-1": [line("02.5", "another service")],
        "api-2": [b"failed to create fsnotify watcher\n"],
    }
    for name in texts:
        pod = running_pod(name, "honeydue-1", **{"app.kubernetes.io/name": name[:-2]})
        pod["status"]["containerStatuses"] = [{"name": "own", "state": {"running": {}}}]
        production.cluster.pods.append(pod)
    data = {"TOKEN": "aHVudGVyMmh1bnRlcjI="}
    production.objects({"kind": "Secret", "metadata": {"name": "x"}, "data": data})
    with mock.patch.object(production.cluster, "lines", lambda url, **_: texts[url.split("/")[6]]):
        assert cli.main(["logs", "api"]) == 1
    out, err = capsys.readouterr()
    assert [text.split(maxsplit=4)[4] for text in out.splitlines()] == [
        "first [secret]",
        "second",
        "third  [2J",
    ]
    assert "Could not read the log of api-2: failed to create" in err


def test_followed_logs_include_the_pods_of_a_rollout_and_repeat_no_line(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster, threads = FakeCluster(), set(threading.enumerate())
    deadline = time.monotonic() + 120

    def replace_the_pod(name: str) -> None:
        new = running_pod(name, "honeydue-1", **{NAME: "api"})
        new["status"]["containerStatuses"] = [{"name": "api", "state": {"running": {}}}]
        cluster.others[f"{name}/log"] = line("01.0", f"{name} has started").decode()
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

    monkeypatch.setattr("ops.cluster.log_reader._BUFFER_SECONDS", 0.005)
    replace_the_pod("api-old")
    with redirect_stdout(Terminal()) as terminal, pytest.raises(KeyboardInterrupt):
        logs(mock.Mock(connect=lambda: cluster), "api", follow=True)
    assert re.findall(r"(\S+) has started", terminal.getvalue()) == ["api-old", "api-new"]


def test_only_ctrl_c_and_no_deploy_or_drain_removes_a_one_off_pod() -> None:
    cluster = FakeCluster()
    with (
        mock.patch.object(cluster, "find", side_effect=KeyboardInterrupt),
        pytest.raises(KeyboardInterrupt),
    ):
        run_once(cluster, "api", pod_for(pod(workloads()["api"]), ["fix"]))
    (created,) = (body for method, _, body in cluster.requests if method == "POST")
    deleted = [where for method, where, _ in cluster.requests if method == "DELETE"]
    assert f"/api/v1/namespaces/honeydue/pods/{created['metadata']['name']}" in deleted

    label = created["metadata"]["labels"][NAME]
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
        mock.patch("ops.cluster.one_off.started_kubectl", return_value=nullcontext(kubectl)),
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
        mock.patch("ops.cluster.one_off._ATTACH_TIME", timedelta()),
        mock.patch("ops.cluster.one_off.started_kubectl", return_value=nullcontext(kubectl)),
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
