"""Serves the fake providers over Pulumi's gRPC plugin protocol (`pulumi/provider.proto`).

The engine opens a connection of its own for each provider resource that it configures, also when it
attaches to a running plugin (NewProvider in pkg/resource/plugin/provider_plugin.go). No later call
names the provider resource, so the connection tells which one is meant.
"""

# ruff: noqa: N802, ARG002 - names and arguments are the protocol's

from __future__ import annotations

import functools
import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from importlib import import_module
from importlib.metadata import version
from itertools import zip_longest
from pathlib import Path
from typing import Any, Final, TypeVar

import grpc
from google.protobuf.any_pb2 import Any as Detail
from google.protobuf.empty_pb2 import Empty
from google.protobuf.json_format import MessageToDict
from google.protobuf.struct_pb2 import Struct
from pulumi.runtime import rpc
from pulumi.runtime.proto import (
    engine_pb2,
    engine_pb2_grpc,
    plugin_pb2,
    provider_pb2,
    provider_pb2_grpc,
    status_pb2,
)

from rehearsal.plugins.provider import NotFoundError, PartialCreateError, Properties, Provider, Step

LARGEST_MESSAGE: Final = 400 << 20  # bytes, the engine's own limit
THREADS: Final = 128  # each waits for one resource; Cancel must still find a free one

_Response = TypeVar("_Response")


class Configured:
    """The provider instance and cancellation flag for one connection from the Pulumi engine."""

    def __init__(self, engine: str) -> None:
        self.provider: Provider
        self.cancelled = threading.Event()
        self._engine = engine

    def step(
        self, request: Any, old: str = "old_inputs", outputs: str = "olds", new: str = "news"
    ) -> Step:
        """Convert a gRPC request from the Pulumi engine to the Step that fake providers accept.

        Field names vary by request type, so `old`, `outputs` and `new` name the fields with the old
        inputs, old outputs and new inputs. A missing field is treated as empty.
        """
        return Step(
            type=request.type,
            urn=request.urn,
            id=getattr(request, "id", ""),
            old=_properties(getattr(request, old, None)),
            outputs=_properties(getattr(request, outputs, None)),
            new=_properties(getattr(request, new, None)),
            is_preview=getattr(request, "preview", False),
            timeout=getattr(request, "timeout", None) or None,
            cancelled=self.cancelled.is_set,
            environment=self.environment,
            show_status=functools.partial(self._show_status, request.urn),
        )

    def _show_status(self, urn: str, line: str) -> None:
        status = engine_pb2.LogRequest(
            severity=engine_pb2.INFO, message=line, urn=urn, ephemeral=True
        )
        direct = [("grpc.enable_http_proxy", 0)]
        with suppress(grpc.RpcError), grpc.insecure_channel(self._engine, direct) as channel:
            engine_pb2_grpc.EngineStub(channel).Log(status, timeout=10)

    def environment(self) -> dict[str, str]:
        """Return the environment of the calling `pulumi` process."""
        return environment_of(int(self._engine.rpartition(":")[2]))


def environment_of(port: int) -> dict[str, str]:
    """Return the environment of the process that listens on this loopback port."""
    connections = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()]
    inodes = {
        f"socket:[{connection[9]}]"
        for connection in connections
        if connection[1] == f"0100007F:{port:04X}"
    }
    for file in Path("/proc").glob("[0-9]*/fd/*"):
        with suppress(OSError):  # The process has exited or belongs to another user.
            if str(file.readlink()) in inodes:
                variables = (file.parents[1] / "environ").read_text().split("\0")
                return dict(variable.split("=", 1) for variable in variables if "=" in variable)
    return {}


def _of_resource(
    handler: Callable[[Plugin, Any, Configured], _Response],
) -> Callable[[Plugin, Any, Any], _Response]:
    """Decorate a gRPC method so that it receives the provider configured on its connection.

    Exceptions become gRPC errors. For a PartialCreateError, the error includes the resource's ID
    and outputs, so that Pulumi records the partly created resource in its state.
    """

    @functools.wraps(handler)
    def respond(plugin: Plugin, request: Any, context: Any) -> _Response:
        try:
            return handler(plugin, request, plugin.configured(context))
        except PartialCreateError as error:
            detail, fields = Detail(), {"id": error.id, "properties": _struct(error.outputs)}
            detail.Pack(provider_pb2.ErrorResourceInitFailed(**fields, reasons=[str(error)]))
            unknown = grpc.StatusCode.UNKNOWN.value[0]
            status = status_pb2.Status(code=unknown, message=str(error), details=[detail])
            trailer = ("grpc-status-details-bin", status.SerializeToString())
            context.set_trailing_metadata((trailer,))
            context.abort(grpc.StatusCode.UNKNOWN, str(error))
        except Exception as error:  # Pass on the API client's own message.
            context.abort(grpc.StatusCode.UNKNOWN, f"{error}")
        raise AssertionError("never reached: abort raises")

    return respond


class Plugin(provider_pb2_grpc.ResourceProviderServicer):
    def __init__(self, package: str) -> None:
        self._package = package
        module = import_module(f"rehearsal.plugins.{package}")
        self._kind: type[Provider] = getattr(module, f"{package.title()}Provider")
        self._configured: dict[str, Configured] = {}
        self._newest: Configured
        options = [("grpc.max_receive_message_length", LARGEST_MESSAGE), ("grpc.so_reuseport", 0)]
        self.server = grpc.server(ThreadPoolExecutor(THREADS), options=options)
        provider_pb2_grpc.add_ResourceProviderServicer_to_server(self, self.server)

    def stop(self) -> None:
        for configured in self._configured.values():
            configured.cancelled.set()  # so that no command is left behind
        self.server.stop(grace=10).wait()

    def configured(self, context: Any) -> Configured:
        """Return the provider instance that Pulumi's engine configured on this gRPC connection.

        After 30 idle minutes, the engine opens a new connection without configuring it. An unknown
        connection therefore gets the most recently configured instance. This is safe because the
        Pulumi program has only one provider per package.
        """
        return self._configured.get(context.peer()) or self._newest

    def Handshake(self, request: Any, context: Any) -> Any:
        self._configured[context.peer()] = Configured(request.engine_address)
        # Declare no secret support. The engine then marks outputs as secret if their inputs were.
        return provider_pb2.ProviderHandshakeResponse()

    def Attach(self, request: Any, context: Any) -> Any:
        return Empty()  # Handshake already provided the engine's address.

    def GetPluginInfo(self, request: Any, context: Any) -> Any:
        return plugin_pb2.PluginInfo(version=version(f"pulumi-{self._package}"))

    def Cancel(self, request: Any, context: Any) -> Any:
        self.configured(context).cancelled.set()
        return Empty()

    # The provider resource

    def CheckConfig(self, request: Any, context: Any) -> Any:
        return _checked(request, {})

    def DiffConfig(self, request: Any, context: Any) -> Any:
        step = self.configured(context).step(request)
        return _diff(step, [name for name in step.changed if name in self._kind.replaced_with])

    @_of_resource
    def Configure(self, request: Any, configured: Configured) -> Any:
        self._newest, configured.provider = configured, self._kind(_properties(request.args))
        configured.provider.connect(configured.environment)
        return provider_pb2.ConfigureResponse(supportsPreview=True)

    # Resources

    @_of_resource
    def Check(self, request: Any, configured: Configured) -> Any:
        return _checked(request, configured.provider.check(configured.step(request)))

    @_of_resource
    def Diff(self, request: Any, configured: Configured) -> Any:
        step = configured.step(request)
        return _diff(step, *configured.provider.replaces(step))

    @_of_resource
    def Create(self, request: Any, configured: Configured) -> Any:
        id_, outputs = configured.provider.create(configured.step(request, new="properties"))
        return provider_pb2.CreateResponse(id=id_, properties=_struct(outputs))

    @_of_resource
    def Read(self, request: Any, configured: Configured) -> Any:
        try:
            step = configured.step(request, old="inputs", outputs="properties")
            if step.old or step.outputs:
                id_, (inputs, outputs) = request.id, configured.provider.read(step)
            else:  # An import has only an ID.
                id_, inputs = configured.provider.find(step)
                outputs = inputs
        except NotFoundError:  # A response without an ID means that the resource is gone.
            return provider_pb2.ReadResponse()
        return provider_pb2.ReadResponse(
            id=id_, inputs=_struct(inputs), properties=_struct(outputs)
        )

    @_of_resource
    def Update(self, request: Any, configured: Configured) -> Any:
        outputs = configured.provider.update(configured.step(request))
        return provider_pb2.UpdateResponse(properties=_struct(outputs))

    @_of_resource
    def Delete(self, request: Any, configured: Configured) -> Any:
        configured.provider.delete(configured.step(request, outputs="properties"))
        return Empty()

    @_of_resource
    def Invoke(self, request: Any, configured: Configured) -> Any:
        result = configured.provider.invoke(request.tok, _properties(request.args))
        return provider_pb2.InvokeResponse(**{"return": _struct(result)})


def _checked(request: Any, errors: Mapping[str, str]) -> Any:
    failures = [provider_pb2.CheckFailure(property=name, reason=errors[name]) for name in errors]
    return provider_pb2.CheckResponse(inputs=request.news, failures=failures)


def _diff(step: Step, replaces: list[str], deletes_first: bool = False) -> Any:
    """Build the provider's response to a Pulumi Diff request.

    It lists each changed property path in `detailedDiff`. Otherwise Pulumi would print each changed
    input in full.
    """
    some, none = provider_pb2.DiffResponse.DIFF_SOME, provider_pb2.DiffResponse.DIFF_NONE
    details = {}
    for path, kind in _differences(step.old, step.new):
        suffix = "_REPLACE" if path.startswith(tuple(replaces)) else ""
        number = provider_pb2.PropertyDiff.Kind.Value(kind + suffix)
        details[path] = provider_pb2.PropertyDiff(kind=number, inputDiff=True)
    return provider_pb2.DiffResponse(
        changes=some if step.changed or replaces else none,
        diffs=step.changed,
        replaces=replaces,
        deleteBeforeReplace=deletes_first,
        detailedDiff=details,
        hasDetailedDiff=True,
    )


def _differences(old: Any, new: Any, path: str = "") -> Iterator[tuple[str, str]]:
    """Yield Pulumi's property path of each value that differs, with ADD, DELETE or UPDATE."""
    if isinstance(old, dict) and isinstance(new, dict):
        for key in old | new:
            inner = f"{path}.{key}".lstrip(".") if key.isidentifier() else f'{path}["{key}"]'
            yield from _differences(old.get(key), new.get(key), inner)
    elif isinstance(old, list) and isinstance(new, list):
        for index, (before, after) in enumerate(zip_longest(old, new)):
            yield from _differences(before, after, f"{path}[{index}]")
    elif old is None and new is not None:
        yield path, "ADD"
    elif old != new:
        yield path, "DELETE" if new is None else "UPDATE"


def _properties(struct: Struct | None) -> Properties:
    properties: Properties = _plain(MessageToDict(struct)) if struct else {}
    return properties


def _plain(value: Any) -> Any:
    match value:
        case {rpc._special_sig_key: rpc._special_secret_sig}:  # only in Configure requests
            return _plain(value["value"])
        case dict():
            return {name: _plain(member) for name, member in value.items()}
        case list():
            return [_plain(member) for member in value]
        case float() if value.is_integer():
            return int(value)
    return value


def _struct(properties: Properties) -> Struct:
    struct = Struct()
    struct.update(properties)
    return struct


def start(package: str, port: int = 0) -> tuple[Plugin, int]:
    """Start a provider's server and return it with its loopback port."""
    plugin = Plugin(package)
    port = plugin.server.add_insecure_port(f"127.0.0.1:{port}")
    plugin.server.start()
    return plugin, port
