"""Runs a piece of the program against Pulumi's mocks and records what it declares.

    def program() -> None:
        Network("network", settings, ...)

    recording = record(program)
    subnet = recording.one("hcloud:index/networkSubnet:NetworkSubnet")
    assert subnet.inputs["ipRange"] == "10.10.1.0/24"

The SDK's own `Mocks` see inputs only. What hurts in production stands in the options (protect,
ignoreChanges, dependencies …), so this listens one layer lower, at the resource monitor's protocol.
"""

from __future__ import annotations

import asyncio
import logging
import pickle
import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any
from unittest import mock
from zlib import crc32

import pulumi
import yaml
from google.protobuf import json_format, struct_pb2
from pulumi.runtime import mocks, rpc
from pulumi.runtime import settings as runtime_settings
from pulumi.runtime.proto import resource_pb2

from tests.support.sdk_shortcuts import sdk_shortcuts

Properties = dict[str, Any]
Outputs = Callable[["Recorded"], Mapping[str, Any]]
Call = Callable[[str, Properties], Mapping[str, Any]]

SECRET = "1b47061264138c4ac30d75fd1eb44270"
UNKNOWN = rpc.UNKNOWN
_SIGNATURE = "4dabf18193072939515e22adb298388d"
_yaml_texts: dict[bytes, str] = {}


@dataclass(frozen=True)
class Recorded:
    """A registered resource, with its inputs (secrets unwrapped) and resource options."""

    type: str
    name: str
    urn: str
    parent: str
    """URN of the parent; empty for a child of the stack."""
    custom: bool
    provider: str
    """`<urn>::<id>` of the explicit provider; empty: none (an error in this program)."""
    inputs: Properties
    secrets: frozenset[str]
    """Paths of secret inputs as Pulumi writes them: `userData`, `environment.CA`, `stringData`."""
    protect: bool | None
    ignore_changes: tuple[str, ...]
    additional_secret_outputs: tuple[str, ...]
    depends_on: frozenset[str]
    """URNs: `depends_on` and what the inputs consume, as the engine gets them."""
    property_dependencies: Mapping[str, frozenset[str]]
    delete_before_replace: bool | None
    retain_on_delete: bool
    deleted_with: str
    replacement_trigger: Any
    custom_timeouts: tuple[str, str, str]
    """Create, update, delete; empty where the provider's default holds."""
    outputs: Properties = field(default_factory=dict)


@dataclass
class Recording:
    """Everything one run declared, in order of registration."""

    resources: list[Recorded] = field(default_factory=list)
    component_outputs: dict[str, Properties] = field(default_factory=dict)
    """URN → the outputs passed to `register_outputs`."""
    exports: Properties = field(default_factory=dict)
    """The values passed to `pulumi.export`. Unknown values appear as Pulumi's Unknown."""
    secret_exports: set[str] = field(default_factory=set)
    """The names of the exports that Pulumi encrypts."""
    requests: list[Properties] = field(default_factory=list)
    """All requests to the engine, in wire format."""

    def __iter__(self) -> Iterator[Recorded]:
        return iter(self.resources)

    def all(self, type_: str) -> list[Recorded]:
        """Return all resources of a type, given its short name (`Server`) or full token."""
        return [r for r in self.resources if r.type == type_ or r.type.endswith(f":{type_}")]

    def one(self, type_: str, name: str | None = None) -> Recorded:
        """Return the only resource of that type (and name), or raise AssertionError."""
        matching = [r for r in self.all(type_) if name is None or r.name == name]
        assert len(matching) == 1, f"{type_} {name or ''}: found {[r.name for r in matching]}"
        return matching[0]

    def named(self, name: str) -> Recorded:
        """The only custom resource with that logical name."""
        matching = [r for r in self.resources if r.name == name and r.custom]
        assert len(matching) == 1, f"{name}: found {[(r.type, r.name) for r in matching]}"
        return matching[0]

    def closure(self, recorded: Recorded) -> set[str]:
        """Return the URNs of all transitive dependencies of `recorded`."""
        by_urn = {r.urn: r for r in self.resources}
        seen: set[str] = set()
        todo = list(recorded.depends_on)
        while todo:
            urn = todo.pop()
            if urn in seen:
                continue
            seen.add(urn)
            if urn in by_urn:
                todo.extend(by_urn[urn].depends_on)
        return seen


def plaintext(value: Any) -> str:
    """All text that is not marked as secret."""
    if isinstance(value, dict):
        return "" if SECRET in value.values() else "\n".join(map(plaintext, value.values()))
    return "\n".join(map(plaintext, value)) if isinstance(value, list) else str(value)


def no_outputs(_: Recorded) -> Mapping[str, Any]:
    """Add no computed outputs, so that a resource's outputs equal its inputs (the default)."""
    return {}


def no_calls(token: str, _: Properties) -> Mapping[str, Any]:
    """The default: an invoke that no test expected is an error."""
    raise AssertionError(f"unexpected invoke {token}")


def on_stack_outputs(_: Properties) -> None:
    """Called whenever the program registers the stack's outputs. A test may replace this."""


class _Monitor(mocks.MockMonitor):
    def __init__(self, recording: Recording, outputs: Outputs, call: Call) -> None:
        super().__init__(None)  # type: ignore[arg-type]  # it is asked itself
        self._recording, self._outputs, self._call = recording, outputs, call
        self._lock = threading.Lock()  # the SDK registers from several threads

    def Invoke(self, request: Any) -> Any:  # noqa: N802 (gRPC's name)
        self._note(request)
        arguments, _ = _plain(json_format.MessageToDict(request.args))
        response = dict(self._call(request.tok, arguments))
        return resource_pb2.ResourceInvokeResponse(**{"return": _struct(response)})

    def ReadResource(self, request: Any) -> Any:  # noqa: N802 (gRPC's name)
        found = self._call(request.type, json_format.MessageToDict(request.properties))
        urn = self.make_urn(request.parent, request.type, request.name)
        return resource_pb2.ReadResourceResponse(urn=urn, properties=_struct(dict(found)))

    def RegisterResource(self, request: Any) -> Any:  # noqa: N802 (gRPC's name)
        urn = self.make_urn(request.parent, request.type, request.name)
        if request.type == "pulumi:pulumi:Stack":
            return resource_pb2.RegisterResourceResponse(urn=urn)
        self._note(request)
        parent = request.parent
        inputs, secrets = _plain(json_format.MessageToDict(request.object))
        trigger = None
        if request.HasField("replacement_trigger"):
            trigger = json_format.MessageToDict(request.replacement_trigger)
        recorded = Recorded(
            type=request.type,
            name=request.name,
            urn=urn,
            parent="" if "pulumi:pulumi:Stack::" in parent else parent,
            custom=request.custom,
            provider=request.provider,
            inputs=inputs,
            secrets=frozenset(secrets),
            protect=request.protect if request.HasField("protect") else None,
            ignore_changes=tuple(request.ignoreChanges),
            additional_secret_outputs=tuple(request.additionalSecretOutputs),
            depends_on=frozenset(request.dependencies),
            property_dependencies={
                key: frozenset(value.urns) for key, value in request.propertyDependencies.items()
            },
            delete_before_replace=request.deleteBeforeReplace
            if request.deleteBeforeReplaceDefined
            else None,
            retain_on_delete=bool(request.retainOnDelete),
            deleted_with=request.deletedWith,
            replacement_trigger=trigger,
            custom_timeouts=(
                request.customTimeouts.create,
                request.customTimeouts.update,
                request.customTimeouts.delete,
            ),
        )
        recorded.outputs.update(inputs)
        recorded.outputs.update(self._outputs(recorded))
        with self._lock:
            # IDs are numeric, because the program may convert them to int for the Hetzner API.
            number = str(crc32(urn.encode())) if request.custom else ""
            identity = recorded.outputs.pop("id", number)
            self._recording.resources.append(recorded)
            self.resources[urn] = self.ResourceRegistration(urn, identity, recorded.outputs)
        response = _struct(_marked(recorded.outputs, recorded))
        return resource_pb2.RegisterResourceResponse(urn=urn, id=identity, object=response)

    def _note(self, request: Any) -> None:
        """Record the request without its source position."""
        request.ClearField("sourcePosition")
        request.ClearField("stackTrace")
        self._recording.requests.append(json_format.MessageToDict(request))

    def RegisterResourceOutputs(self, request: Any) -> Any:  # noqa: N802 (gRPC's name)
        self._recording.requests.append(json_format.MessageToDict(request))
        plain, _ = _plain(json_format.MessageToDict(request.outputs))
        self._recording.component_outputs[request.urn] = plain
        if "pulumi:pulumi:Stack::" in request.urn:
            on_stack_outputs(plain)
        for recorded in self._recording:
            if recorded.urn == request.urn:
                recorded.outputs.update(plain)
        return super().RegisterResourceOutputs(request)  # type: ignore[no-untyped-call]  # the SDK's


def _marked(outputs: Properties, recorded: Recorded) -> Properties:
    """Mark outputs as secret the way the engine does, including those of secret inputs."""
    keys = {path.split(".")[0].split("[")[0] for path in recorded.secrets}
    keys |= set(recorded.additional_secret_outputs)
    return {
        key: {_SIGNATURE: SECRET, "value": value} if key in keys else value
        for key, value in outputs.items()
    }


def _struct(value: Properties) -> Any:
    struct = struct_pb2.Struct()
    json_format.ParseDict(value, struct)
    return struct


def _plain(value: Any, path: str = "") -> tuple[Any, set[str]]:
    """Unwrap secrets and convert whole floats to ints. Return the value and its secret paths."""
    if isinstance(value, dict):
        if value.get(_SIGNATURE) == SECRET:
            plain, _ = _plain(value["value"], path)
            return plain, {path}
        if _SIGNATURE in value and "value" in value:  # an output value
            return _plain(value["value"], path)
        pairs = {k: _plain(v, f"{path}.{k}" if path else k) for k, v in value.items()}
        return {k: p for k, (p, _) in pairs.items()}, set().union(*(s for _, s in pairs.values()))
    if isinstance(value, list):
        items = [_plain(v, f"{path}[{i}]") for i, v in enumerate(value)]
        return [p for p, _ in items], set().union(*(s for _, s in items))
    if isinstance(value, float) and value.is_integer():
        return int(value), set()
    return value, set()


def record(
    program: Callable[[], Any],
    *,
    outputs: Outputs = no_outputs,
    call: Call = no_calls,
    preview: bool = False,
    stack: str = "test",
) -> Recording:
    """Runs `program` to its end and returns what it declared; raises what it raises.

    `outputs` adds a resource's computed outputs (camelCase: `{"ipAddress": "203.0.113.1"}`), and
    another id than ours (`"id": ""` is unknown in a preview). `call` answers invokes. With
    `preview=True` outputs that the monitor does not return are unknown, as in a first `pulumi
    preview`; such inputs are recorded as `UNKNOWN`.
    """
    recording = Recording()
    # Match Pulumi's Python host. Otherwise asyncio logs an error for each output that awaited it.
    logging.getLogger("asyncio").setLevel(logging.CRITICAL)

    async def note_secrets(exports: Properties) -> None:
        for name, value in exports.items():
            if await pulumi.Output.from_input(value).is_secret():
                recording.secret_exports.add(name)

    def run() -> pulumi.Output[Any]:
        program()
        exports = getattr(runtime_settings.get_root_resource(), "outputs", {})
        values = pulumi.Output.all(**exports).apply(recording.exports.update)
        return pulumi.Output.all(values, note_secrets(exports))

    @_event_loop()
    def run_with_mocks() -> None:
        runtime_settings.configure(runtime_settings.Settings(project="honeydue", stack=stack))
        runtime_settings.set_root_resource(None)  # type: ignore[arg-type]  # as it is at first
        monitor = _Monitor(recording, outputs, call)
        mocks.set_mocks(monitor.mocks, "honeydue", stack, preview, monitor=monitor)
        pulumi.runtime.test(run)()  # type: ignore[no-untyped-call]  # the SDK's

    # A thread has its own copy of the SDK's settings. It also has a short call stack, which the SDK
    # serializes for every resource.
    with sdk_shortcuts(), _cached_yaml(), ThreadPoolExecutor(1) as thread:
        thread.submit(run_with_mocks).result()
    return recording


@contextmanager
def _cached_yaml() -> Iterator[None]:
    """Reuse PyYAML's output for the same arguments. Most runs write the same user_data."""
    dump = yaml.dump

    def dump_once(data: Any, **options: Any) -> str:
        arguments = pickle.dumps((data, options))
        if arguments not in _yaml_texts:
            _yaml_texts[arguments] = dump(data, **options)
        return _yaml_texts[arguments]

    with mock.patch.object(yaml, "dump", dump_once):
        yield


@contextmanager
def _event_loop() -> Iterator[None]:
    """Provide an event loop, and leave none of its tasks or threads behind.

    After an error, the SDK abandons its other tasks. The garbage collector would otherwise find
    them during a later test, and fail that test with a warning.
    """
    with asyncio.Runner() as runner:
        try:
            yield
        finally:
            runner.run(_cancel_other_tasks())


async def _cancel_other_tasks() -> None:
    while tasks := asyncio.all_tasks() - {asyncio.current_task()}:  # A task may create others.
        # Let them start. A task that is cancelled earlier never awaits the coroutines it was given.
        await asyncio.sleep(0)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


def managed_inputs(recording: Recording) -> dict[str, Any]:
    """Return the inputs that Pulumi would compare, by URN."""
    return {
        resource.urn: {k: v for k, v in resource.inputs.items() if k not in resource.ignore_changes}
        for resource in recording
        if resource.name != "releases"
    }
