"""Watches every resource that the program declares, so that the record can wait for all of them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

import pulumi

from honeydue.application.rollout import SPEC_HASH
from honeydue.release.drift import Drift


class Resources:
    """Create it before the first resource. `drifts`: of a preview."""

    def __init__(self, drifts: Iterable[Drift]) -> None:
        self._declared: dict[pulumi.Resource, pulumi.ResourceTransformationArgs] = {}
        # An immutable object is replaced, and that needs no old one.
        self._missing = [d.urn for d in drifts if not d.live and not d.manifest.get("immutable")]
        pulumi.runtime.register_stack_transformation(self._watch)

    def _watch(
        self, args: pulumi.ResourceTransformationArgs
    ) -> pulumi.ResourceTransformationResult | None:
        if isinstance(args.resource, pulumi.CustomResource):
            self._declared[args.resource] = args
        if not any(urn.endswith(f"{args.type_}::{args.name}") for urn in self._missing):
            return None
        # The plugin cannot preview an update of a missing object. `up` restores it first.
        options = args.opts.merge(pulumi.ResourceOptions(ignore_changes=["*"]))
        return pulumi.ResourceTransformationResult(args.props, options)

    def of(self, *packages: str) -> list[pulumi.Resource]:
        """Return those of these packages that are declared by now."""
        declared = self._declared.values()
        return [args.resource for args in declared if args.type_.partition(":")[0] in packages]

    async def are_applied(self, resources: Iterable[Any]) -> bool:
        """Wait for them. Return False when `--target` or `--exclude` has left one as it was."""
        for resource in resources:
            if not await resource.id.future():
                return False
            inputs = self._declared[resource].props
            names = [name for name in ("metadata", "triggers") if inputs.get(name)]
            wanted = await _identity({name: inputs[name] for name in names})
            actual = await _identity({name: getattr(resource, name) for name in names})
            if not wanted.items() <= actual.items():
                return False
        return True

    async def object_names(self) -> set[tuple[str, str]]:
        """Return the kind and the name of each object in the cluster."""
        objects: list[Any] = self.of("kubernetes")
        return {
            (
                self._declared[item].type_.rpartition(":")[2],
                (await item.id.future()).rpartition("/")[2],
            )
            for item in objects
        }


async def _identity(properties: Mapping[str, Any]) -> dict[str, str]:
    """Return the values that tell one release's version of a resource from another's."""
    values = await pulumi.Output.from_input(properties).future()
    about = (values or {}).get("metadata") or {}
    if not isinstance(about, Mapping):  # Your own resource may have an ObjectMetaArgs here.
        about = vars(about)
    parts = {
        "name": about.get("name"),
        "spec": (about.get("annotations") or {}).get(SPEC_HASH),
        "triggers": (values or {}).get("triggers"),
    }
    return {name: str(part) for name, part in parts.items() if part}
