"""A plugin is a table of resource types; kubernetes, which knows any type, is the exception.

To add a type, add a line to `resources` at the end of its package's module:

    "ArgoTieredCaching": Setting(
        "/zones/{zoneId}/argo/tiered_caching", changes={"value"}, replaces={"zoneId"}
    ),

When it is like no other, add a small class with `create`, `read`, `update` and `delete` first.
`changes` are the inputs that can be changed in place, `replaces` those that need a new resource; an
input in neither is refused. `outputs` are what the program reads besides its own inputs.

Values are plain Python. Secrets come unwrapped, and the engine marks them again.
"""

# ruff: noqa: ARG002 - every resource is asked the same, and few need it all

from collections.abc import Callable, Mapping, Set
from dataclasses import dataclass
from typing import Any, ClassVar, Final

from pulumi.runtime import rpc

Properties = dict[str, Any]

UNKNOWN: Final = rpc.UNKNOWN
"""Stands for a value that is not known until `up`."""


def secret(value: Any) -> Properties:
    """Mark an output as secret."""
    return {rpc._special_sig_key: rpc._special_secret_sig, "value": value}


class ProviderError(Exception):
    """Why something failed, in one sentence for the operator."""


class NotFoundError(ProviderError):
    """The vendor does not have it."""


class PartialCreateError(ProviderError):
    """The resource exists all the same (a Deployment that does not become ready): the engine keeps
    it in the state."""

    def __init__(self, reason: object, id: str, outputs: Properties) -> None:
        super().__init__(str(reason))
        self.id = id
        self.outputs = outputs


@dataclass(frozen=True, kw_only=True)
class Step:
    """What is asked about one resource. `old` and `outputs`: its inputs and outputs in the state;
    `new`: its inputs in the program."""

    type: str
    urn: str
    id: str
    old: Properties
    outputs: Properties
    new: Properties
    is_preview: bool
    timeout: float | None
    """Seconds; None without `custom_timeouts`."""
    cancelled: Callable[[], bool]
    """Turns True at Ctrl-C: a long wait then raises."""
    environment: Callable[[], Mapping[str, str]]
    """Of the `pulumi` that asks. The official plugins inherit it; ours run already."""

    @property
    def changed(self) -> list[str]:
        """The names of the inputs that were added, removed or changed."""
        names = {**self.old, **self.new}
        return [name for name in names if self.old.get(name) != self.new.get(name)]


@dataclass(frozen=True, kw_only=True)
class Resource:
    """One resource type. `api` is what its plugin talks to the vendor with; what a method returns
    may hold more than inputs and `outputs`, as the vendor's answers do."""

    changes: Set[str] = frozenset()
    replaces: Set[str] = frozenset()
    outputs: Set[str] = frozenset()
    deletes_first: bool = False
    """Replaced under the same name, the old one is deleted first, as the official plugin does."""

    def create(self, api: Any, step: Step) -> tuple[str, Properties]:
        """Its id and outputs."""
        raise NotImplementedError

    def read(self, api: Any, step: Step) -> Properties:
        """What it is now. Raises NotFoundError."""
        return step.outputs

    def update(self, api: Any, step: Step) -> Properties:
        raise NotImplementedError

    def delete(self, api: Any, step: Step) -> None:
        """Without a vendor there is nothing to delete."""

    def kept(self, inputs: Properties, actual: Properties) -> Properties:
        """A vendor tells more than the state should hold: much of it changes by itself."""
        return {name: actual[name] for name in actual if name in inputs or name in self.outputs}


class Provider:
    """One provider resource of the program, made with its inputs. These may be UNKNOWN; then it is
    asked nothing. Methods run in threads, several at once, and raise ProviderError or what the
    vendor's client does."""

    resources: ClassVar[Mapping[str, Resource]] = {}
    """By the last part of their types."""
    replaced_with: ClassVar[Set[str]] = frozenset()
    """The provider's own inputs with which all its resources are replaced."""
    api: Any = None

    def __init__(self, inputs: Properties) -> None:
        """Raises what is wrong with a configuration that cannot work."""

    def connect(self, environment: Callable[[], Mapping[str, str]]) -> None:
        """Before anything else is asked. `environment`: of the `pulumi` that asks."""

    def check(self, step: Step) -> dict[str, str]:
        """What is wrong with the inputs: their names, and why."""
        resource = self._resource(step.type)
        unknown = sorted(step.new.keys() - resource.changes - resource.replaces)
        return dict.fromkeys(unknown, _missing_in(step.type))

    def replaces(self, step: Step) -> tuple[list[str], bool]:
        """The inputs for which there must be a new resource, and whether the old one is deleted
        before that is made."""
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
        """Inputs and outputs as the vendor has them now. Raises NotFoundError."""
        resource = self._resource(step.type)
        actual = resource.kept(step.old, resource.read(self.api, step))
        inputs = {name: actual.get(name, value) for name, value in step.old.items()}
        return inputs, step.outputs | actual

    def update(self, step: Step) -> Properties:
        resource = self._resource(step.type)
        outputs = resource.kept({}, step.outputs) | step.new
        if step.is_preview:
            return outputs
        return outputs | resource.kept(step.new, resource.update(self.api, step))

    def delete(self, step: Step) -> None:
        self._resource(step.type).delete(self.api, step)

    def invoke(self, token: str, args: Mapping[str, Any]) -> Properties:
        """Answers a function (`docker:index/getRegistryImage:getRegistryImage`)."""
        raise ProviderError(f"{token} {_missing_in(token)}")

    def _resource(self, type_: str) -> Resource:
        name = type_.rpartition(":")[2]
        if name not in self.resources:
            raise ProviderError(f"{type_} {_missing_in(type_)}")
        return self.resources[name]


def _missing_in(token: str) -> str:
    module = f"rehearsal/plugins/{token.partition(':')[0]}.py"
    return f"is not in the rehearsal's plugin; add it in {module} (provider.py beside it says how)"
