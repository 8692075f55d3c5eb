"""Skips work of Pulumi's SDK that is slow, and has no effect on what a program declares.

A recorded run would spend much of its time on outputs that nothing reads, or that already have
their value. tests/test_sdk_shortcuts.py compares such a run with one of the unchanged SDK.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from typing import Any, Final

import pulumi
import pytest
from pulumi import _types
from pulumi.output import Unknown
from pulumi.runtime import resource
from pulumi.runtime.proto import source_pb2

from tests.support.copies import copied

_SCALARS: Final = frozenset({str, int, float, bool, type(None)})
_sdk_from_input: Final = pulumi.Output.from_input
_sdk_track: Final = pulumi.Output._track
_TYPE_LOOKUPS: Final = {
    name: cache(getattr(_types, name))
    for name in ("unwrap_type", "unwrap_optional_type", "is_discriminated_union")
}
"""The SDK analyses the same annotations again for every value that it sends or receives."""


@contextmanager
def sdk_shortcuts() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(pulumi.Output, "from_input", staticmethod(_from_input))
        patch.setattr(pulumi.Output, "_track", _track)
        patch.setattr("pulumi.output.contains_unknowns", _contains_unknowns)
        for name, lookup in _TYPE_LOOKUPS.items():
            patch.setattr(_types, name, lookup)
        # A recording omits the stack trace of each resource.
        patch.setattr(resource, "_get_stack_trace", source_pb2.StackTrace)
        # The SDK computes these URNs for every resource, but reads them only if it has no engine,
        # or one that is too old to resolve aliases itself.
        patch.setattr(resource, "create_urn", _unread_urn)
        patch.setattr("pulumi.resource.collapse_alias_to_urn", _unread_urn)
        yield


def _from_input(value: Any) -> pulumi.Output[Any]:
    """Create no outputs for the items of plain data, such as a pod's spec, or for a dict's keys."""
    if type(value) in _SCALARS:
        return pulumi.Output._from_input_shallow(value)
    if _is_plain_data(value):
        return pulumi.Output._from_input_shallow(copied(value))
    if type(value) is dict and all(type(key) is str for key in value):
        return pulumi.Output.all(**value)
    return _sdk_from_input(value)


def _is_plain_data(value: Any) -> bool:
    """Return True if the value is JSON, without any output, awaitable or input type within."""
    if type(value) is dict:
        return all(type(key) is str and _is_plain_data(item) for key, item in value.items())
    if type(value) is list:
        return all(map(_is_plain_data, value))
    return type(value) in _SCALARS


def _track(output: pulumi.Output[Any]) -> None:
    """Make the program wait for an output, unless that already has its value."""
    data: asyncio.Future[Any] = output._data
    if not data.done() or data.cancelled() or data.exception():
        _sdk_track(output)


def _contains_unknowns(value: Any) -> bool:
    """Search a value as the SDK does for every output, but without its check for cycles."""
    if isinstance(value, dict):  # A vendor's subclass may have a property named `values`.
        return any(map(_contains_unknowns, dict.values(value)))
    if isinstance(value, list):
        return any(map(_contains_unknowns, value))
    return isinstance(value, Unknown)


def _unread_urn(*_: object) -> pulumi.Output[str]:
    return pulumi.Output._from_input_shallow("")
