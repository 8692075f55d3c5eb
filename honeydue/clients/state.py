"""Reads this stack's own resources from Pulumi while the program runs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final
from weakref import WeakKeyDictionary

import pulumi
from google.protobuf.struct_pb2 import ListValue, Struct
from pulumi.runtime.proto import resource_pb2
from pulumi.runtime.settings import get_monitor

SECRET: Final = {"4dabf18193072939515e22adb298388d": "1b47061264138c4ac30d75fd1eb44270"}
"""Marks a secret, in the state and in Pulumi's protocol."""
ROOT: Final = "pulumi:pulumi:Stack"
"""The type of the resource whose outputs are the stack's."""
_READ: Final = "pulumi:pulumi:readStackResourceOutputs"

Entry = dict[str, Any]
"""A resource with its `urn`, `type` and `outputs`. Secrets are in clear."""
_answers: Final = WeakKeyDictionary[Any, list[Entry]]()
"""By the root resource of a run: `ops` runs the program several times in one process."""


def outputs() -> Mapping[str, Any]:
    """What the last `up` has exported. Empty before the first one."""
    return next(iter(of_type(ROOT)), {})


def resources() -> list[Entry]:
    """Every resource that the state had when this run first asked. Pulumi is asked only once,
    because it loads and decrypts the whole state for each answer."""
    root = pulumi.runtime.get_root_resource()
    if root not in _answers:
        # Not by `pulumi.runtime.invoke`, which drops the `__inputs` of Kubernetes' objects.
        request = resource_pb2.ResourceInvokeRequest(tok=_READ)
        stack = f"{pulumi.get_organization()}/{pulumi.get_project()}/{pulumi.get_stack()}"
        request.args.update({"stackName": stack})
        monitor: Any = get_monitor()
        by_urn = _plain(getattr(monitor.Invoke(request), "return"))["outputs"]
        _answers[root] = [{"urn": urn, **by_urn[urn]} for urn in sorted(by_urn)]
    return _answers[root]


def of_type(name: str) -> list[Mapping[str, Any]]:
    """The outputs of each resource whose type ends with this name, such as `server:Server`."""
    return [entry["outputs"] for entry in resources() if entry["type"].endswith(name)]


def objects() -> list[Entry]:
    """Kubernetes' objects, each with the `inputs` that its plugin keeps among its outputs."""
    entries = (entry for entry in resources() if entry["type"].startswith("kubernetes:"))
    return [{**entry, "inputs": entry["outputs"].get("__inputs")} for entry in entries]


def _plain(value: Any) -> Any:
    if isinstance(value, Struct):
        fields = {name: _plain(field) for name, field in value.items()}
        return fields["value"] if SECRET.items() <= fields.items() else fields
    if isinstance(value, ListValue):
        return [_plain(item) for item in value.items()]
    return int(value) if isinstance(value, float) and value.is_integer() else value
