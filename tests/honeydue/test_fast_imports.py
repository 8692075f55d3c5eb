"""`ops` and the tests run the program repeatedly in one process, which must not leak memory."""

import gc
import sys
from unittest import mock

import pytest

from honeydue import fast_imports


def test_only_a_run_that_loads_modules_freezes_objects(monkeypatch: pytest.MonkeyPatch) -> None:
    with mock.patch.object(gc, "freeze") as freeze:
        for _ in range(2):
            with fast_imports():
                assert not gc.isenabled()
                monkeypatch.setitem(sys.modules, "a_provider_sdk", mock.Mock())
    freeze.assert_called_once()


def test_garbage_collection_resumes_after_a_failed_import() -> None:
    with pytest.raises(ImportError), fast_imports():
        raise ImportError
    assert gc.isenabled()
