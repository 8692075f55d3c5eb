"""`ops watch`: reports to Healthchecks whether production is well. cron or Gitea runs it
every five minutes, on a machine outside of the cluster.

Healthchecks (healthchecks.io, or your own) remembers what was reported, sends the messages, and
notices when the reports stop. Nothing is printed when the report arrives, so cron sends no mail.
"""

from __future__ import annotations

import hashlib
import os
import sys
import time
from dataclasses import replace
from typing import Annotated, Final

import httpx
import typer

from honeydue.clients.local_files import local_folder
from honeydue.clients.log_lines import plain
from honeydue.clients.waiting import hiding_waits, waiting_for
from honeydue.errors import OpsError
from ops.command import Commands
from ops.pulumi.stack import Stack
from ops.status.health import read, screen
from ops.terminal import confirmed

PING_URL: Final = "HEALTHCHECKS_PING_URL"
AGAIN: Final = 60.0  # seconds until a second look: most hiccups are over then
SIGNALS: Final = {
    "well": "",
    "not well": "/fail",  # it sends a message at once
    # Users get answers, so nobody is woken now. It changes nothing at Healthchecks, whose message
    # comes when no other report has come for the check's grace time. A new check has no grace time.
    "unknown": "/log",
}


app = Commands(first=None, needs_cluster=False)  # whatever is wrong, Healthchecks has to hear it


@app.add
def watch(
    # Not the selected one: Pulumi may not answer, and then it matters most.
    stack: Annotated[
        Stack,
        typer.Option(
            "--stack",
            "-s",
            envvar="PULUMI_STACK",
            parser=Stack.open,
            default_factory=lambda: "prod",
        ),
    ],
    *,
    test: Annotated[
        bool, typer.Option("--test", help="Send yourself an alarm, to see that it arrives.")
    ] = False,
) -> None:
    """Report to Healthchecks whether production is well. For cron, every five minutes."""
    address = os.environ.get(PING_URL)
    if not address:
        fix = "copy the ping URL of your check: docs/book/10-what-can-go-wrong.md#who-wakes-you"
        raise OpsError(f"{PING_URL} is not set, so nobody can be told", fix)
    if test:
        verdict, text = _look(stack)
        _send_a_test(address, verdict, text)
        _report_verdict(address, verdict, text)
        print(f"The alarm is armed, and production is {verdict}.")
    else:
        with hiding_waits():  # cron would send each line by mail.
            verdict, text = _look_twice(stack)
            _report_verdict(address, verdict, text)


def _look(stack: Stack) -> tuple[str, str]:
    """The verdict, and the text of `status`."""
    try:
        status = read(stack)
    except OpsError as error:
        return "unknown", f"error: {error}"
    # Log lines can name users, and leave production nowhere else.
    findings = [replace(finding, log=()) for finding in status.findings]
    return status.verdict, plain(screen(replace(status, findings=findings)))


def _look_twice(stack: Stack) -> tuple[str, str]:
    """Look a second time unless production is well."""
    verdict, text = _look(stack)
    if verdict == "well":
        return verdict, text
    time.sleep(AGAIN)
    stack.forget()
    return _look(stack)


def _send_a_test(address: str, verdict: str, text: str) -> None:
    if verdict == "unknown":
        print(text)
        raise OpsError("this machine cannot see production", "correct that, then run this again")
    _report(address, SIGNALS["not well"], "This is a test of the alarm, by `ops watch --test`.")
    print('Healthchecks now sends you a message that the check is "down".')
    if sys.stdin.isatty() and not confirmed("Has it arrived?", yes=False):
        fix = "switch an integration on for this check at Healthchecks, then run this again"
        _report(address, SIGNALS[verdict], text)  # Only a change to "down" sends a message.
        raise OpsError("no alarm reaches you", fix)


def _report_verdict(address: str, verdict: str, text: str) -> None:
    armed = local_folder() / f"watch-{hashlib.sha256(address.encode()).hexdigest()[:16]}"
    if verdict == "unknown" and not armed.exists():
        _report(address, SIGNALS["not well"], f"This machine has never seen production.\n\n{text}")
    else:
        _report(address, SIGNALS[verdict], text)
        armed.touch()


@waiting_for("Healthchecks")
def _report(address: str, signal: str, text: str) -> None:
    """No error names the address: whoever knows it can report, too."""
    try:
        url = httpx.URL(address)
        url = url.copy_with(path=url.path.rstrip("/") + signal)
        answer = httpx.post(url, content=text.encode(), timeout=10)
    except (httpx.HTTPError, httpx.InvalidURL) as error:
        raise OpsError(
            f"Healthchecks does not answer: {type(error).__name__}",
            f"check {PING_URL}, and this machine's network",
        ) from None
    # healthchecks.io also answers 200 to a report that it drops: `OK (not found)`.
    if not answer.is_success or answer.text.strip() != "OK":
        reason = " (not found)" if "not found" in answer.text else ""
        raise OpsError(
            f"Healthchecks refuses the report: HTTP {answer.status_code}{reason}",
            f"copy the ping URL of your check into {PING_URL}",
        )
