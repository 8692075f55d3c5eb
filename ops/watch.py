"""`python -m ops watch`: reports to Healthchecks whether production is well. cron or Gitea runs it
every five minutes, on a machine outside of the cluster.

Healthchecks (healthchecks.io, or your own) remembers what was reported, sends the messages, and
notices when the reports stop. Nothing is printed when the report arrives, so cron sends no mail.
"""

from __future__ import annotations

import os
import time
from dataclasses import replace
from typing import Annotated, Final

import httpx
import typer

from honeydue.errors import OpsError
from honeydue.kubernetes.logs import plain
from ops.cli import Commands
from ops.cluster.health import read, screen
from ops.pulumi.stack import Stack

PING_URL: Final = "HEALTHCHECKS_PING_URL"
AGAIN: Final = 60.0  # seconds until a second look: most hiccups are over then
SIGNALS: Final = {
    "well": "",
    "not well": "/fail",  # it sends a message at once
    # Users get answers, so nobody is woken now. It changes nothing at Healthchecks, whose message
    # comes when no other report has come for the check's grace time.
    "unknown": "/log",
}


app = Commands(first=None)  # whatever is wrong, Healthchecks has to hear it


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
) -> None:
    """Report to Healthchecks whether production is well. For cron, every five minutes."""
    address = os.environ.get(PING_URL)
    if not address:
        fix = "copy the ping URL of your check: docs/book/10-what-can-go-wrong.md#who-wakes-you"
        raise OpsError(f"{PING_URL} is not set, so nobody can be told", fix)
    status = read(stack)
    if status.verdict != "well":
        time.sleep(AGAIN)
        stack.forget()
        status = read(stack)
    # Log lines can name users, and leave production nowhere else.
    findings = [replace(each, log=()) for each in status.findings]
    _report(address, SIGNALS[status.verdict], plain(screen(replace(status, findings=findings))))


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
    if answer.is_error:
        raise OpsError(
            f"Healthchecks refuses the report: HTTP {answer.status_code}",
            f"copy the ping URL of your check into {PING_URL}",
        )
