"""Plays a day of operating a rehearsal, and records the screens that the pages show."""

from __future__ import annotations

import getpass
import socket
from dataclasses import dataclass, field
from typing import Final

from honeydue.local.waiting import wait_until
from honeydue.ops.frame import Outcome
from rehearsal import images
from rehearsal.clouds.healthchecks import FakeHealthchecks
from rehearsal.home import Home
from scripts.picture.terminal import record
from tests.support.operator import OPS, Operator

NAMES: Final = (
    "deploy",
    "status-healthy",
    "failed-deploy",
    "rollback",
    "danger",
    "releases",
    "backups",
    "alert",
    "status-unhealthy",
)
"""The screens that `play` records, by which a page asks for them."""
_LOST_NODE: Final = "honeydue-2"
_ALERT_SECONDS: Final = 600


@dataclass
class Recorder:
    """Runs `ops` in a rehearsal, and keeps its screens by name."""

    operator: Operator
    screens: dict[str, str] = field(default_factory=dict)

    def record_ops(self, name: str, *words: str, expected: int = Outcome.DONE) -> None:
        """Record `ops` with these arguments, and exit unless it ends with the expected code."""
        environment = self.operator.rehearsal_environment()
        code, output = record((*OPS, *words), self.operator.checkout, environment)
        self.keep(name, f"$ ops {' '.join(words)}\n{output}")
        if code != expected:
            raise SystemExit(f"error: that command exited with {code}, and not with {expected}")

    def keep(self, name: str, screen: str) -> None:
        """Keep and print a screen, with neutral names for this machine and its folders."""
        operator = self.operator
        screen = screen.replace(operator.exported["XDG_STATE_HOME"], "~/.local/state")
        screen = screen.replace(str(operator.checkout), "~/infra")
        screen = screen.replace(f"{getpass.getuser()}@{socket.gethostname()}", "you@laptop")
        self.screens[name] = screen
        print(f"{screen}\n", flush=True)


def play(operator: Operator) -> dict[str, str]:
    """Deploy a new rehearsal, and return each of the screens in NAMES."""
    recorder = Recorder(operator)
    operator.up()
    _move_the_heartbeat(operator)
    _deploy_a_feature(recorder)
    _deploy_a_crash(recorder)
    recorder.record_ops("rollback", "rollback")
    _roll_back_to_an_old_secret(recorder)
    recorder.record_ops("releases", "releases")
    recorder.record_ops("backups", "database", "list")
    _lose_a_server(recorder)
    return recorder.screens


def _move_the_heartbeat(operator: Operator) -> None:
    """Move the heartbeat's pod off the node that will be lost, so that it can report the loss."""
    on_that_node = f"--field-selector=spec.nodeName={_LOST_NODE}"
    operator.must("kubectl", "cordon", _LOST_NODE)
    operator.must("kubectl", "--namespace=honeydue-heartbeat", "delete", "pods", on_that_node)
    operator.must("kubectl", "uncordon", _LOST_NODE)


def _deploy_a_feature(recorder: Recorder) -> None:
    home = Home(recorder.operator.home)
    (images.app_folder(home) / "api" / "due_dates.go").write_text("package main\n")
    images.commit(home, "Show each task's due date")
    recorder.record_ops("deploy", "deploy")
    recorder.record_ops("status-healthy", "status")


def _deploy_a_crash(recorder: Recorder) -> None:
    recorder.operator.behave("api", "crashes")
    recorder.record_ops("failed-deploy", "deploy", expected=Outcome.ROLLED_BACK)


def _roll_back_to_an_old_secret(recorder: Recorder) -> None:
    operator = recorder.operator
    secret = "honeydue:secrets.EMAIL_HOST_PASSWORD"
    operator.must("pulumi", "config", "set", "--secret", "--path", secret, "a-rotated-password")
    operator.must(*OPS, "deploy", "--settings-only", "--yes")
    recorder.record_ops("danger", "rollback", expected=Outcome.UNCHANGED)


def _lose_a_server(recorder: Recorder) -> None:
    operator = recorder.operator
    healthchecks = FakeHealthchecks(Home(operator.home).clouds)

    def missing_alert() -> list[str]:
        newest = healthchecks.pings("urgent")[-1]
        has_arrived = _LOST_NODE in newest.text and not newest.is_success
        return [] if has_arrived else ["no alert"]

    operator.rehearsal("lose", "server", _LOST_NODE)
    if wait_until(missing_alert, _ALERT_SECONDS):
        raise SystemExit("error: the heartbeat has sent no alert about the lost server")
    recorder.keep("alert", healthchecks.pings("urgent")[-1].text)
    recorder.record_ops("status-unhealthy", "status", expected=1)
