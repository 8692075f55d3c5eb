"""The health rules for pods, and what the rules may import."""

from __future__ import annotations

import subprocess
import sys
from datetime import UTC, datetime, timedelta
from importlib.resources import files
from pathlib import Path
from typing import Any, Final

from honeydue import health
from honeydue.alerts import heartbeat

START: Final = datetime(2026, 12, 1, 3, tzinfo=UTC)


def test_the_monitor_needs_only_its_mounted_files_and_the_standard_library(tmp_path: Path) -> None:
    for source in heartbeat.SOURCES:
        package, _, inside = source.partition("/")
        copy = tmp_path / source
        copy.parent.mkdir(parents=True, exist_ok=True)
        copy.write_bytes(files(package).joinpath(inside).read_bytes())
    imports = "import honeydue.alerts.monitor; from cronsim import CronSim"
    subprocess.run([sys.executable, "-E", "-S", "-c", imports], cwd=tmp_path, check=True)


def restarted(times: int, reason: str = "Error") -> dict[str, Any]:
    last = {"exitCode": 1, "reason": reason, "startedAt": "2026-12-01T02:58:00Z"}
    last["finishedAt"] = "2026-12-01T02:59:00Z"
    status = {"restartCount": times, "state": {"running": {}}, "lastState": {"terminated": last}}
    return {"status": {"containerStatuses": [status]}}


def test_restarts_count_from_the_start_of_the_observation() -> None:
    assert health.pod_failure(restarted(1), earlier_exits=1) == ""
    assert health.pod_failure(restarted(2), earlier_exits=1) == "exited with code 1"
    assert health.pod_failure(restarted(1, "OOMKilled")) == "was OOM-killed"
    assert health.pod_failure({"status": {"reason": "Evicted"}}) == "was evicted"


def test_a_pod_keeps_restarting_only_while_its_crashes_are_recent() -> None:
    assert health.keeps_restarting(restarted(3), START)
    assert not health.keeps_restarting(restarted(2), START)
    assert not health.keeps_restarting(restarted(130), START + timedelta(minutes=10))
