"""Test that `ops logs` shows what replaced pods have printed."""

from __future__ import annotations

import errno
import re
import threading
import tracemalloc
from collections.abc import Iterator
from datetime import UTC, datetime
from unittest import mock

import httpx2
import pytest

from honeydue.diagnostics.saved_logs import CHARACTERS, LINES
from honeydue.local.local_files import local_folder
from tests.support.fake_production import FakeProduction
from tests.support.fake_workloads import add_deployment, add_log, log_line

SINCE = "--since 2026-12-26T02:00Z"
UNSAVED = "could not be saved"


def restart(prod: FakeProduction, service: str = "api") -> None:
    add_deployment(prod, service)
    assert prod.ops(f"restart {service}") == 0


def shown(prod: FakeProduction, arguments: str) -> list[str]:
    assert prod.ops(f"logs {arguments}") == 0
    return re.findall(r"(?m)^\d\d Dec \S+ +\S+ +(.*)", prod.output)


def test_saved_and_live_lines_are_merged_in_time_order_without_duplicates(
    prod: FakeProduction,
) -> None:
    twice = log_line("03.0", "twice")
    add_log(prod, "api-1", log_line("01.0", "first"), twice, twice)
    add_log(prod, "api-2", log_line("02.0", "second"))
    add_log(prod, "api-admin-1", log_line("02.5", "another service"))
    for service in ("api", "api", "api-admin"):
        restart(prod, service)
    del prod.cluster.pods[0], prod.cluster.pods[-1]
    add_log(prod, "api-3", log_line("04.0", "new"))

    for arguments in ("api", f"api {SINCE}"):
        assert shown(prod, arguments) == ["first", "second", "twice", "twice", "new"]
    assert shown(prod, "api --since 2026-12-26T03:00:02Z") == ["second", "twice", "twice", "new"]
    assert shown(prod, "api --grep FIRST") == ["first"]
    assert shown(prod, "api --previous") == []
    assert shown(prod, "api-admin") == ["another service"], "it is not in the stack file"
    assert len(shown(prod, "")) == 6


def test_a_saved_log_is_private_masked_and_limited_in_size(prod: FakeProduction) -> None:
    flood = [log_line(f"01.{number:06}", "x" * 500) for number in range(6000)]
    add_log(prod, "api-1", *flood, log_line("02.0", "the key is hunter2hunter2\x1b[2J"))
    data = {"TOKEN": "aHVudGVyMmh1bnRlcjI="}
    prod.cluster.others["secrets/x"] = {"metadata": {"name": "x"}, "data": data}
    restart(prod)
    prod.cluster.pods.clear()
    del prod.cluster.others["secrets/x"]  # It was rotated.

    (file,) = local_folder().glob("*-pods.log")
    assert file.stat().st_mode & 0o077 == 0
    assert file.stat().st_size < CHARACTERS + 1000
    assert shown(prod, "api")[-1] == "the key is [secret] [2J"


def test_another_clusters_saved_logs_are_not_shown(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    add_log(prod, "api-1", log_line("01.0", "of another project"))
    restart(prod)
    prod.cluster.pods.clear()
    cluster = prod.stack.connect()
    cluster.config["clusters"][0]["cluster"]["certificate-authority-data"] = "another"
    monkeypatch.setattr("honeydue.ops.pulumi.stack.shared_client", lambda _: cluster)
    assert shown(prod, "api") == []


def test_the_lines_that_a_pod_prints_until_it_exits_are_saved(prod: FakeProduction) -> None:
    add_log(prod, "api-1", log_line("01.0", "before"))
    has_exited = threading.Event()

    def stream() -> Iterator[bytes]:
        yield (log_line("01.0", "before") + log_line("02.0", "shutting down")).encode()
        has_exited.set()

    def respond(request: httpx2.Request) -> httpx2.Response:
        if "follow" in request.url.params:
            return httpx2.Response(200, content=stream())
        if request.method == "PATCH":
            assert has_exited.wait(60)
            prod.cluster.pods.clear()
        return prod.cluster.respond(request)

    prod.network.kubernetes = respond
    restart(prod)
    assert shown(prod, "api") == ["before", "shutting down"]


def test_a_log_that_hangs_does_not_hold_back_the_new_pods(prod: FakeProduction) -> None:
    add_log(prod, "api-1", log_line("01.0", "unreadable"))
    add_log(prod, "api-2", log_line("01.0", "readable"))
    has_ended, timeouts = threading.Event(), []

    def respond(request: httpx2.Request) -> httpx2.Response:
        if request.url.path.endswith("/api-1/log") and not has_ended.wait(60):
            timeouts.append(request)
        return prod.cluster.respond(request)

    prod.network.kubernetes = respond
    restart(prod)
    has_ended.set()
    assert UNSAVED in prod.output
    prod.cluster.pods.clear()
    assert (shown(prod, "api"), timeouts) == (["readable"], [])


def test_a_full_disk_is_reported_and_stops_no_restart(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    add_log(prod, "api-1", log_line("01.0", "lost"))
    full = mock.Mock(side_effect=OSError(errno.ENOSPC, "No space left on device"))
    monkeypatch.setattr("honeydue.local.local_files.tempfile", mock.Mock(mkstemp=full))
    restart(prod)
    assert re.search(f"{UNSAVED}.*No space left", prod.output)


@pytest.mark.parametrize("command", ["restart", "replace"])
def test_a_drain_saves_the_logs_of_its_nodes_pods(prod: FakeProduction, command: str) -> None:
    add_log(prod, "api-1", log_line("01.0", "drained"))
    add_log(prod, "api-2", log_line("02.0", "elsewhere"))
    prod.cluster.pods[-1]["spec"]["nodeName"] = "honeydue-2"
    prod.cluster.pods[-2]["metadata"]["ownerReferences"] = [{"kind": "ReplicaSet"}]
    assert prod.ops(f"nodes {command} honeydue-1 --yes") == 0
    assert UNSAVED not in prod.output
    prod.cluster.pods.clear()
    assert shown(prod, "api") == ["drained"]


def test_a_crash_that_is_both_the_current_and_the_previous_log_is_shown_once(prod):
    """While a container waits for its restart, the kubelet returns the same log for both."""
    add_log(prod, "api-1", log_line("01.0", "panic"))
    restart(prod)
    prod.cluster.pods.clear()
    (file,) = local_folder().glob("*-pods.log")
    title, lines = re.findall(r"(?s)(--- container .*?)\n(.*)", file.read_text())[0]
    file.write_text(f"{file.read_text()}{title}, before its last restart\n{lines}")
    assert shown(prod, "api") == shown(prod, "api --previous") == ["panic"]


def test_grep_holds_only_the_saved_logs_of_one_moment_in_memory(prod: FakeProduction) -> None:
    add_log(prod, "api-1")
    restart(prod)
    prod.cluster.pods.clear()
    (file,) = local_folder().glob("*-pods.log")
    with file.open("w") as saved:
        for second in range(40):
            saved.write(f"--- container api-{second} of api (image)\n")
            saved.writelines(log_line(f"{second:02}.{line:06}", "x" * 2000) for line in range(100))
            saved.write(log_line(f"{second:02}.9", f"error {second}"))
    assert shown(prod, "api --grep error") == [f"error {second}" for second in range(40)]
    assert "Showing 40 of 4040 lines" in prod.output

    tracemalloc.start()
    try:
        assert prod.run("logs api --grep error") == 0  # `ops` would search the file for secrets.
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < file.stat().st_size / 3


def many_lines(count: int, width: int) -> list[str]:
    return [log_line(f"02.{number:06}", "x" * width) for number in range(count)]


@pytest.mark.parametrize(
    ("count", "width", "is_cut"),
    [(LINES - 1, 1, False), (LINES, 1, True), (2000, 600, True), (1, CHARACTERS, True)],
)
def test_a_log_that_was_cut_is_named_with_its_beginning(
    prod: FakeProduction, count: int, width: int, *, is_cut: bool
) -> None:
    add_log(prod, "api-1", log_line("01.0", "ERROR"), *many_lines(count, width))
    add_log(prod, "api-2", log_line("00.0", "quiet"))
    restart(prod)
    prod.cluster.pods.clear()

    assert shown(prod, f"api {SINCE} --grep error") == ([] if is_cut else ["ERROR"])
    begins = f"{datetime(2026, 12, 26, 3, 0, 2, tzinfo=UTC).astimezone():%d %b %H:%M:%S}"
    notes = re.findall(r"The saved log of (\S+) was cut.* begins at (.*)\.", prod.output)
    assert notes == ([("api-1", begins)] if is_cut else [])


def test_a_cut_is_not_reported_if_no_requested_line_is_missing(prod: FakeProduction) -> None:
    add_log(prod, "api-1", log_line("01.0", "ERROR"), *many_lines(LINES, 1))
    restart(prod)
    assert shown(prod, "api --grep error") == ["ERROR"], "the pod still has the line"
    assert "was cut" not in prod.output

    prod.cluster.pods.clear()
    for arguments in ("api", "api --since 2026-12-26T03:00:02.004Z"):
        assert shown(prod, arguments)
        assert "was cut" not in prod.output
