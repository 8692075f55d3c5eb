"""Fixtures and hooks shared by several test directories."""

from __future__ import annotations

import asyncio
import gc
import os
import signal
from collections.abc import Iterator
from typing import Any
from unittest import mock

import pytest
from xdist.scheduler import LoadScopeScheduling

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

_WITH_REGISTRY = (
    "test_browser.py",
    "test_miniflux.py",
    "test_pod_network.py",
    "test_silent_node.py",
)
"""These rehearsals use the same registry port, so they must run one after another."""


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


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Run long tests first, so that one worker is not left with them at the end."""
    items.sort(key=_place)


def _place(item: pytest.Item) -> int:
    if item.path.name in _WITH_REGISTRY:
        return 0
    return 1 if item.path.parent.name == "e2e" else 2


class Sharing(LoadScopeScheduling):  # type: ignore[misc]  # xdist has no types
    """Distribute whole test files between the workers."""

    def _split_scope(self, nodeid: str) -> str:
        file = nodeid.partition("::")[0]
        return "the registry's port" if file.endswith(_WITH_REGISTRY) else file


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> Sharing:
    return Sharing(config, log)
