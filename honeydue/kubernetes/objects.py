"""Kubernetes' objects, declared as in their manifests.

honeydue/application declares its objects with the classes of `pulumi_kubernetes`. This one serves
the cluster's own objects. A test checks that both send the same request.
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
