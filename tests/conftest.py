"""What more than one folder of tests asks for."""

from __future__ import annotations

import signal
from typing import Any

import pytest
from xdist.scheduler import LoadScopeScheduling

from tests.registry.forge import forge, forge_home

__all__ = ["forge", "forge_home"]


# A shell without job control starts what goes to the background with Ctrl-C ignored, and children
# inherit that: tests of Ctrl-C would wait for what never comes.
signal.signal(signal.SIGINT, signal.default_int_handler)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """The long ones come first, or one process would work on them alone at the end."""
    items.sort(key=_place)


def _place(item: pytest.Item) -> int:
    if item.path.parent.name == "production":
        return int(item.path.name == "test_destroy.py")
    return 2 if any(item.get_closest_marker(name) for name in ("cluster", "images")) else 3


class Sharing(LoadScopeScheduling):  # type: ignore[misc]  # xdist has no types
    """`make test` has two processes, as CI has cores, and shares the files out to them. Those of
    two folders stay together: one production serves the first, one Kubernetes the second."""

    def _split_scope(self, nodeid: str) -> str:
        file = nodeid.partition("::")[0]
        folder = file.rpartition("/")[0]
        return folder if folder in ("tests/production", "tests/kubernetes") else file


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> Sharing:
    return Sharing(config, log)
