"""The smoke test: asks the public URLs of a release as a user does."""

from __future__ import annotations

import time
from collections.abc import Collection
from typing import Final
from urllib.parse import urlsplit

from honeydue.clients import urls
from honeydue.clients.urls import UrlAnswer
from honeydue.clients.waiting import Report
from honeydue.config import middlewares, services
from honeydue.config.services import Table
from honeydue.errors import OpsError

NEW_HOST_SECONDS: Final = 300
"""How long a new host may take to appear in DNS and to get its certificate."""
PAUSE_SECONDS: Final = 2


def ask(table: Table, hosts: Collection[str]) -> list[UrlAnswer]:
    """Ask each health check and each route with a password once, on these hosts."""
    protected = middlewares.password_urls(table)
    wanted = services.urls(table)
    for url, row in protected.items():
        if row in wanted and url not in wanted[row]:
            wanted[row].append(url)
    own = {row: [url for url in wanted[row] if urlsplit(url).hostname in hosts] for row in wanted}
    return urls.check(own, middlewares.expected_statuses(table), protected=protected)


def failing_urls(table: Table, hosts: Collection[str]) -> list[str]:
    """Return the URLs that fail twice in a row. A single error may be an accident."""
    failing = {answer.url for answer in ask(table, hosts) if answer.wrong and answer.connected}
    if failing:
        time.sleep(PAUSE_SECONDS)
        failing &= {answer.url for answer in ask(table, hosts) if answer.wrong}
    return sorted(failing)


def run(
    table: Table, hosts: Collection[str], new_hosts: Collection[str], report: Report
) -> list[UrlAnswer]:
    """Ask until every URL answers well, or the time is over. Return the last answers."""
    began = time.monotonic()
    report("smoke test")
    while True:
        answers = ask(table, hosts)
        waited = time.monotonic() - began
        failing = [a for a in answers if a.wrong and waited < _timeout(a, new_hosts)]
        if not failing:
            return answers
        report(f"smoke test: {failing[0].url}: {failing[0].wrong}")
        time.sleep(PAUSE_SECONDS)


def _timeout(answer: UrlAnswer, new_hosts: Collection[str]) -> float:
    is_new = urlsplit(answer.url).hostname in new_hosts
    return NEW_HOST_SECONDS if is_new and not answer.by_application else urls.TIMEOUT_SECONDS


def judge(answers: list[UrlAnswer], failing_before: Collection[str]) -> list[str]:
    """Raise OpsError for an error that this run has caused. Return warnings of the other ones."""
    warnings = []
    for answer in answers:
        if answer.blocked or not answer.connected:
            warnings.append(f"{answer.url} was not checked: {answer.blocked or answer.wrong}")
        elif answer.url in failing_before and answer.wrong not in ("", urls.OPEN):
            warnings.append(f"{answer.url} fails, as it did before: {answer.wrong}")
        elif answer.wrong:
            raise OpsError(f"the smoke test failed: {answer.url}: {answer.wrong}")
    return warnings
