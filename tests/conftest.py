"""Fixtures and hooks shared by several test directories."""

from __future__ import annotations

import asyncio
import gc
import os
import signal
from collections import defaultdict
from collections.abc import Iterator
from itertools import chain
from typing import Final
from unittest import mock

import pytest

from honeydue import suggest
from honeydue.clients.pulumi.internals import hide_abandoned_program
from rehearsal.tools import binaries

pytest.register_assert_rewrite("tests.support")
pytest_plugins = ["tests.support.fixtures"]


# A shell without job control starts background jobs with SIGINT ignored. Child processes inherit
# that, so tests of Ctrl-C would hang.
signal.signal(signal.SIGINT, signal.default_int_handler)
# `make test` installs these binaries before it runs the tests that need them.
os.environ["PATH"] = binaries.path()

_SHARED_FIXTURES: Final = ("kubeconfig", "forge")
"""The fixtures that start servers for several files. One worker gets all tests of each."""
_OTHERS: Final = "*"
_ORDER: Final = (
    "test_containers",  # Real containers leave no room for a second rehearsal.
    _OTHERS,
    "test_disasters",
    "test_releases",
    "test_moving_in",
    "test_mac_container",
    *_SHARED_FIXTURES,  # Their servers run until the worker exits.
)
"""The order in which the two workers take the tests, so that both finish at about the same time."""


def pytest_sessionstart() -> None:
    """Install our hook after pytest's, because some tests use the Automation API as `ops` does."""
    hide_abandoned_program()


@pytest.fixture(autouse=True, scope="session")
def _allow_overrides() -> Iterator[None]:
    """Allow stacks of any name to use fakes in this process."""
    with mock.patch("honeydue.config.overrides.OVERRIDES", {}):
        yield


@pytest.fixture(autouse=True)
def _plain_advice() -> Iterator[None]:
    """Reset the stack for suggested commands, which an in-process run may have set."""
    os.environ.pop(suggest.STACK, None)
    os.environ.pop(suggest.FULL_NAME, None)
    yield
    os.environ.pop(suggest.STACK, None)
    os.environ.pop(suggest.FULL_NAME, None)


@pytest.fixture(autouse=True)
def _unfreeze_objects() -> None:
    """Undo the `gc.freeze()` of any earlier in-process run of the Pulumi program.

    Hypothesis relies on `gc.get_referrers()`, which ignores frozen objects.
    """
    gc.unfreeze()


@pytest.fixture(autouse=True)
def _close_event_loops() -> Iterator[None]:
    """Close the event loops that a test has created, so that no later test is blamed for them.

    Pulumi's SDK creates one in each thread of the Automation API that logs, and never closes it.
    """
    loops: list[asyncio.AbstractEventLoop] = []
    create = asyncio.new_event_loop

    def tracked() -> asyncio.AbstractEventLoop:
        loops.append(loop := create())
        return loop

    with mock.patch("asyncio.new_event_loop", tracked):
        yield
    for loop in loops:
        if not loop.is_running():
            loop.close()


@pytest.hookimpl(tryfirst=True)  # before xdist reads the groups
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Keep the tests of one file, and those that share a server, on one worker."""
    for item in items:
        item.add_marker(pytest.mark.xdist_group(_group(item)))
    items.sort(key=_position)


def _group(item: pytest.Item) -> str:
    for fixture in _SHARED_FIXTURES:
        if fixture in getattr(item, "fixturenames", ()):
            return fixture
    return item.path.stem


def _position(item: pytest.Item) -> int:
    group = _group(item)
    return _ORDER.index(group if group in _ORDER else _OTHERS)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print how long each end-to-end scenario took, and all other tests together."""
    seconds: dict[str, float] = defaultdict(float)
    others = 0.0
    for report in chain.from_iterable(terminalreporter.stats.values()):
        if not isinstance(report, pytest.TestReport):
            continue
        if report.fspath.startswith("tests/e2e/"):
            seconds[report.fspath] += report.duration
        else:
            others += report.duration
    if not seconds:
        return
    terminalreporter.section("minutes of one worker")
    for name, duration in (*seconds.items(), ("other tests", others)):
        terminalreporter.line(f"{duration / 60:5.1f}  {name}")
