"""Kubernetes' objects, declared as in their manifests.

The classes of `pulumi_kubernetes` hold the types of the whole API: to import and to resolve them is
a quarter of what the program does in a preview (docs/decisions.md). What goes over the wire is the
same, which a test holds against each other. The package stays in requirements.txt for its plugin.
"""

from __future__ import annotations

from importlib.metadata import version
from typing import Any, Final

import pulumi

VERSION: Final = version("pulumi-kubernetes")
"""The engine chooses the plugin by this version, and by the first word of the type."""


class KubernetesObject(pulumi.CustomResource):
    """`type_`: `apps/v1:Deployment`; with `Patch` at the end, for some fields of what others make.
    `fields`: metadata, spec and what else the manifest has."""

    metadata: pulumi.Output[dict[str, Any]]

    def __init__(
        self, type_: str, name: str, /, *, opts: pulumi.ResourceOptions, **fields: Any
    ) -> None:
        api_version, _, kind = type_.removeprefix("core/").partition(":")
        about = {"apiVersion": api_version, "kind": kind.removesuffix("Patch")}
        opts = pulumi.ResourceOptions.merge(pulumi.ResourceOptions(version=VERSION), opts)
        super().__init__(f"kubernetes:{type_}", name, {**about, **fields}, opts)


class Secret(KubernetesObject):
    """Its data is encrypted in the state."""

    def __init__(
        self, name: str, /, *, data: pulumi.Input[Any], opts: pulumi.ResourceOptions, **fields: Any
    ) -> None:
        hidden = pulumi.ResourceOptions(additional_secret_outputs=["data", "stringData"])
        opts = pulumi.ResourceOptions.merge(opts, hidden)
        super().__init__(
            "core/v1:Secret", name, data=pulumi.Output.secret(data), opts=opts, **fields
        )
