"""Base classes for the fake Pulumi providers.

Every provider except `kubernetes` lists the resource types that it supports in `resources`.

To add a type, add a line to `resources` at the end of its package's module:

    "ArgoTieredCaching": Setting(
        "/zones/{zoneId}/argo/tiered_caching", changes={"value"}, replaces={"zoneId"}
    ),

If no existing class fits, add one with `create`, `read`, `update` and `delete`. Inputs in `changes`
are updated in place, those in `replaces` force a replacement, and all others are rejected.
`outputs` lists the additional properties that the program reads.

Values are plain Python. Secrets come unwrapped, and the engine marks them again.
"""

# ruff: noqa: ARG002 - all resources share the same method signatures

from collections.abc import Callable, Mapping, Set
from dataclasses import dataclass
from typing import Any, ClassVar, Final

from pulumi.runtime import rpc

Properties = dict[str, Any]

UNKNOWN: Final = rpc.UNKNOWN
"""Pulumi's placeholder for a value that is unknown during a preview."""


def secret(value: Any) -> Properties:
    """Mark an output as secret."""
    return {rpc._special_sig_key: rpc._special_secret_sig, "value": value}


class ProviderError(Exception):
    """A provider failure, with a one-sentence message for the operator."""


class NotFoundError(ProviderError):
    """The resource does not exist in the API."""


class PartialCreateError(ProviderError):
    """The resource was created but did not become ready. Pulumi still records it in its state."""

    def __init__(self, reason: object, id: str, outputs: Properties) -> None:
        super().__init__(str(reason))
        self.id = id
        self.outputs = outputs


@dataclass(frozen=True, kw_only=True)
class Step:
    """A request from the Pulumi engine to a provider about one resource.

    `old` and `outputs` are the resource's inputs and outputs in Pulumi's state. `new` holds the
    inputs that the Pulumi program now declares.
    """

    type: str
    urn: str
    id: str
    old: Properties
    outputs: Properties
    new: Properties
    is_preview: bool
    timeout: float | None
    """The operation's timeout in seconds, or None if the resource sets no `custom_timeouts`."""
    cancelled: Callable[[], bool]
    """Returns True after Ctrl-C, so that long waits can abort."""
    environment: Callable[[], Mapping[str, str]]
    """Returns the calling CLI's environment, which an official provider would inherit."""
    show_status: Callable[[str], None] = lambda _: None
    """Sends the engine a line to show beside the resource, until the next one replaces it."""

    @property
    def changed(self) -> list[str]:
        """The names of the inputs that were added, removed or changed."""
        names = {**self.old, **self.new}
        return [name for name in names if self.old.get(name) != self.new.get(name)]


@dataclass(frozen=True, kw_only=True)
class Resource:
    """The create, read, update and delete operations of one resource type in a fake provider.

    Each method receives the provider's API client. Returned properties that are neither inputs nor
    listed in `outputs` are discarded.
    """

    changes: Set[str] = frozenset()
    replaces: Set[str] = frozenset()
    outputs: Set[str] = frozenset()
    deletes_first: bool = False
    """Whether to delete the old resource before creating a replacement with the same name."""

    def create(self, api: Any, step: Step) -> tuple[str, Properties]:
        """Create the resource and return its ID and outputs."""
        raise NotImplementedError

    def read(self, api: Any, step: Step) -> Properties:
        """Return the resource's live properties. Raises NotFoundError if it does not exist."""
        return step.outputs

    def find(self, api: Any, step: Step) -> tuple[str, Properties]:
        """Return the ID and the inputs of the resource that `step.id` names in an import."""
        raise ProviderError(f"an import of {step.type} {_missing_in(step.type)}")

    def update(self, api: Any, step: Step) -> Properties:
        raise NotImplementedError

    def delete(self, api: Any, step: Step) -> None:
        """Delete the resource. Does nothing by default, for resources that exist only in state."""

    def kept(self, inputs: Properties, actual: Properties) -> Properties:
        """Filter the live properties `actual` to those named in `inputs` or `self.outputs`.

        Many other API fields change on their own, so they are kept out of Pulumi's state.
        """
        return {name: actual[name] for name in actual if name in inputs or name in self.outputs}


class Provider:
    """The base class of fake Pulumi providers. Each instance has one provider configuration.

    The engine does not call a provider while its configuration contains unknown values.

    Methods run concurrently in threads, and raise ProviderError or the API client's exceptions.
    """

    resources: ClassVar[Mapping[str, Resource]] = {}
    """The supported resources, by the last segment of their type token."""
    replaced_with: ClassVar[Set[str]] = frozenset()
    """The provider inputs that replace all of its resources when they change."""
    api: Any = None

    def __init__(self, inputs: Properties) -> None:
        """Configure the provider. Raise an exception if the configuration is invalid."""

    def connect(self, environment: Callable[[], Mapping[str, str]]) -> None:
        """Run any setup that the provider needs after it is configured. Does nothing by default.

        `environment` returns the environment variables of the calling `pulumi` process.
        """

    def check(self, step: Step) -> dict[str, str]:
        """Return an error message for each invalid input, by name."""
        resource = self._resource(step.type)
        unknown = sorted(step.new.keys() - resource.changes - resource.replaces)
        return dict.fromkeys(unknown, _missing_in(step.type))

    def replaces(self, step: Step) -> tuple[list[str], bool]:
        """Return the inputs that force a replacement, and whether to delete before replacing."""
        resource = self._resource(step.type)
        changed = [name for name in step.changed if name in resource.replaces]
        return changed, resource.deletes_first and "name" not in step.changed

    def create(self, step: Step) -> tuple[str, Properties]:
        if step.is_preview:  # outputs that are missing are unknown to the program
            return "", step.new
        resource = self._resource(step.type)
        id_, actual = resource.create(self.api, step)
        return id_, step.new | resource.kept(step.new, actual)

    def read(self, step: Step) -> tuple[Properties, Properties]:
        """Return the resource's live inputs and outputs. Raises NotFoundError if it is gone."""
        resource = self._resource(step.type)
        actual = resource.kept(step.old, resource.read(self.api, step))
        inputs = {name: actual.get(name, value) for name, value in step.old.items()}
        return inputs, step.outputs | actual

    def find(self, step: Step) -> tuple[str, Properties]:
        return self._resource(step.type).find(self.api, step)

    def update(self, step: Step) -> Properties:
        resource = self._resource(step.type)
        outputs = resource.kept({}, step.outputs) | step.new
        if step.is_preview:
            return outputs
        return outputs | resource.kept(step.new, resource.update(self.api, step))

    def delete(self, step: Step) -> None:
        self._resource(step.type).delete(self.api, step)

    def invoke(self, token: str, args: Mapping[str, Any]) -> Properties:
        """Call a provider function, such as `docker:index/getRegistryImage:getRegistryImage`."""
        raise ProviderError(f"{token} {_missing_in(token)}")

    def _resource(self, type_: str) -> Resource:
        name = type_.rpartition(":")[2]
        if name not in self.resources:
            raise ProviderError(f"{type_} {_missing_in(type_)}")
        return self.resources[name]


def _missing_in(token: str) -> str:
    module = f"rehearsal/plugins/{token.partition(':')[0]}.py"
    return f"is not supported by the fake provider; add it in {module} (see provider.py there)"
