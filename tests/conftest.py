"""What more than one folder of tests asks for."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from typing import Any
from unittest import mock

import pytest
from xdist.scheduler import LoadScopeScheduling

from honeydue import commands
from honeydue.clients.pulumi_internals import hide_abandoned_program
from rehearsal.tools import binaries
from tests.registry.forge import forge, forge_home

__all__ = ["forge", "forge_home"]


# A shell without job control starts what goes to the background with Ctrl-C ignored, and children
# inherit that: tests of Ctrl-C would wait for what never comes.
signal.signal(signal.SIGINT, signal.default_int_handler)
# `make test` has installed them before the tests that need them.
os.environ["PATH"] = binaries.path()

_SHARED_PRODUCTION = {"test_rehearse.py": 0, "test_life.py": 2, "test_destroy.py": 3}
"""The places of the files that must come first or last."""
_OWN_PRODUCTION = (
    *("test_moving_in.py", "test_redis.py", "test_table.py", "test_upgrade.py"),
    *("test_incidents.py", "test_verification.py"),
    *("test_nodes.py", "test_plain_pulumi.py", "test_your_application.py"),
)


def pytest_sessionstart() -> None:
    """Tests run programs in this process, as `ops` does. By now pytest has set its own hook."""
    hide_abandoned_program()


@pytest.fixture(autouse=True, scope="session")
def _allow_overrides() -> Iterator[None]:
    """In this process, stacks of any name use fakes."""
    with mock.patch("honeydue.config.overrides.OVERRIDES", {}):
        yield


@pytest.fixture(autouse=True)
def _plain_advice() -> Iterator[None]:
    """A program that has run in this process may have set it."""
    os.environ.pop(commands.STACK, None)
    yield
    os.environ.pop(commands.STACK, None)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """The long ones come first, or one process would work on them alone at the end."""
    items.sort(key=_place)


def _place(item: pytest.Item) -> int:
    if item.path.parent.name == "production":
        return _SHARED_PRODUCTION.get(item.path.name, 1)
    return 4 if any(item.get_closest_marker(name) for name in ("cluster", "images")) else 5


class Sharing(LoadScopeScheduling):  # type: ignore[misc]  # xdist has no types
    """`make test` has two processes, as CI has cores, and shares the files out to them. Those of
    two folders stay together: one production serves the first, one Kubernetes the second."""

    def _split_scope(self, nodeid: str) -> str:
        file = nodeid.partition("::")[0]
        folder, _, name = file.rpartition("/")
        if name in ("test_browser.py", "test_miniflux.py", "test_pod_network.py"):
            return "the registry's port"
        is_shared = folder in ("tests/production", "tests/kubernetes")
        return folder if is_shared and name not in _OWN_PRODUCTION else file


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> Sharing:
    return Sharing(config, log)
