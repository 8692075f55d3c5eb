"""`honeydue.kubernetes.objects` against the package whose place it takes."""

from __future__ import annotations

import re
from collections.abc import Callable
from importlib import import_module
from typing import Any

import pulumi

from honeydue.kubernetes.objects import KubernetesObject

from .cluster_program import declared
from .recording import record


def _theirs(type_: str) -> Any:
    """The package's own class: `core/v1:Secret` is pulumi_kubernetes.core.v1.Secret."""
    group, _, kind = type_.partition("/v1:")
    return getattr(import_module(f"pulumi_kubernetes.{group.partition('.')[0]}.v1"), kind)


def test_pulumi_gets_of_each_kind_what_the_package_s_own_class_sends() -> None:
    kinds = {
        each.type.removeprefix("kubernetes:"): {
            key: value for key, value in each.inputs.items() if key not in ("apiVersion", "kind")
        }
        for each in declared()
        if each.type.startswith("kubernetes:") and "/v1:" in each.type and "cattle" not in each.type
    }
    del kinds["core/v1:Secret"]  # only the package's class declares one
    assert len(kinds) > 7
    options = pulumi.ResourceOptions(protect=True)

    def ours() -> None:
        for type_, fields in kinds.items():
            KubernetesObject(type_, type_, **fields, opts=options)

    def theirs() -> None:
        for type_, fields in kinds.items():
            names = {re.sub("([A-Z])", r"_\1", key).lower(): each for key, each in fields.items()}
            _theirs(type_)(type_, **names, opts=options)

    def sent(program: Callable[[], None]) -> dict[str, Any]:
        return {
            each.type: (each.inputs, each.secrets, each.additional_secret_outputs, each.protect)
            for each in record(program)
        }

    assert sent(ours) == sent(theirs)
