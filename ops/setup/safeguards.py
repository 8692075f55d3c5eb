"""Prompts whether to enable backups and alerts, and sends a test alert."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from functools import partial
from typing import Final

from honeydue.alerts.monitor import ping
from honeydue.config.alerts import PingUrl, is_configured
from honeydue.config.changes import ALERTS, BACKUPS, value
from honeydue.config.validators import one_of
from honeydue.local.waiting import waiting_for
from ops.pulumi.stack import Stack
from ops.setup import answers
from ops.setup.questions import Question
from ops.terminal import ask, confirmed

_QUESTIONS: Final = {
    BACKUPS: "Back up your PostgreSQL database every night? This needs an S3 bucket.",
    ALERTS: "Send alerts when production is down? This needs a free account at healthchecks.io.",
}
_CHECKS: Final = {
    "urgent": "outages. Period: 1 minute. Grace time: 4 minutes",
    "warning": "warnings. Period: 1 minute. Grace time: 1 hour",
}


def decide(stack: Stack, path: str) -> None:
    """Ask whether to enable backups or alerts, unless their setting at `path` already exists.

    For "no", save `false`. For "yes", save an empty section, which is filled in by later prompts.
    """
    if stack.settings.get(path) is None:
        answer = ask(f"{_QUESTIONS[path]} yes or no", one_of("yes", "no"))
        stack.settings.set(path, {} if answer == "yes" else False)


def alert_questions(stack: Stack) -> Iterator[Question]:
    for severity, purpose in (
        _CHECKS.items() if is_configured(stack.settings.written(), ALERTS) else ()
    ):
        question = f"The ping URL of a new check at Healthchecks, for {purpose}"
        answer = partial(ask, question, partial(_send_test_alert, stack), hidden=True)
        yield Question(f"{ALERTS}.{severity}Url", answer, secret=True)


def _send_test_alert(stack: Stack, url: str) -> str:
    """Send a test alert to a Healthchecks ping URL, and return the URL if it works.

    Raises ValueError if the URL is unusable, or the operator reports that no alert arrived.
    """
    answers.rule(PingUrl)(url)
    if url in (value(stack.settings.decrypted(), ALERTS) or {}).values():
        raise ValueError(
            "is already in use. Urgent alerts and warnings each need their own Healthchecks check"
        )
    text = f"This is a test alert from `ops init`, for the stack {stack.name}."
    with waiting_for("Healthchecks"):  # Only a change of state is notified, so succeed first.
        if failure := ping(url, True, text) or ping(url, False, text):
            raise ValueError(f"could not be pinged: {failure}")
    print(
        "  A test alert was sent. Healthchecks will show this check as down until `pulumi up` "
        "deploys the heartbeat pod that pings it."
    )
    if sys.stdin.isatty() and not confirmed("Did you receive the test alert?", yes=False):
        raise ValueError(
            "did not alert you. In Healthchecks, enable an integration such as email for this "
            "check, and retry"
        )
    return url
