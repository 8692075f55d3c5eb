"""Fixtures and hooks shared by several test directories."""

from __future__ import annotations

import gc
import os
import signal
from collections.abc import Iterator
from typing import Any
from unittest import mock

import pytest
from xdist.scheduler import LoadScopeScheduling

from honeydue import commands
from rehearsal.tools import binaries

pytest.register_assert_rewrite("tests.support")
pytest_plugins = ["tests.support.fixtures"]


# A shell without job control starts background jobs with SIGINT ignored. Child processes inherit
# that, so tests of Ctrl-C would hang.
signal.signal(signal.SIGINT, signal.default_int_handler)
# `make test` installs these binaries before it runs the tests that need them.
os.environ["PATH"] = binaries.path()

_SHARED_PRODUCTION = {"test_rehearse.py": 0, "test_lifecycle.py": 2, "test_destroy.py": 3}
"""The sort order of the test files that must run first or last."""
_OWN_PRODUCTION = (
    *("test_moving_in.py", "test_redis.py", "test_services.py", "test_upgrade.py"),
    *("test_incidents.py", "test_verification.py"),
    *("test_nodes.py", "test_plain_pulumi.py", "test_your_application.py"),
)


@pytest.fixture(autouse=True, scope="session")
def _allow_overrides() -> Iterator[None]:
    """Allow stacks of any name to use fakes in this process."""
    with mock.patch("honeydue.config.overrides.OVERRIDES", {}):
        yield


@pytest.fixture(autouse=True)
def _plain_advice() -> Iterator[None]:
    """Reset the stack for suggested commands, which an in-process run may have set."""
    os.environ.pop(commands.STACK, None)
    yield
    os.environ.pop(commands.STACK, None)


@pytest.fixture(autouse=True)
def _unfreeze_objects() -> None:
    """Undo the `gc.freeze()` of any earlier in-process run of the Pulumi program.

    Hypothesis relies on `gc.get_referrers()`, which ignores frozen objects.
    """
    gc.unfreeze()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Run long tests first, so that one worker is not left with them at the end."""
    items.sort(key=_place)


def _place(item: pytest.Item) -> int:
    if item.path.parent.name == "e2e":
        return _SHARED_PRODUCTION.get(item.path.name, 1)
    return 4 if any(item.get_closest_marker(name) for name in ("cluster", "images")) else 5


class Sharing(LoadScopeScheduling):  # type: ignore[misc]  # xdist has no types
    """Distribute test files between the two workers of `make test`, one per CI core.

    Two directories are not split, because their tests share a rehearsal or a cluster.
    """

    def _split_scope(self, nodeid: str) -> str:
        file = nodeid.partition("::")[0]
        folder, _, name = file.rpartition("/")
        if name in ("test_browser.py", "test_miniflux.py", "test_pod_network.py"):
            return "the registry's port"
        is_shared = folder == "tests/e2e"
        return folder if is_shared and name not in _OWN_PRODUCTION else file


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> Sharing:
    return Sharing(config, log)
