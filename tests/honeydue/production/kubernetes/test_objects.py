"""The program's objects on a real API server."""

from __future__ import annotations

from typing import Any

import pytest

from rehearsal.cluster.clients import APPLY, Api
from rehearsal.plugins.kubernetes import id_of, path_of
from tests.support.cluster_objects import define_middlewares
from tests.support.declared import declared

pytestmark = pytest.mark.gate


def test_the_api_server_stores_every_object_unchanged(kubeconfig: str) -> None:
    """Otherwise the official provider could show a diff in every preview."""
    api = Api.of(kubeconfig)
    define_middlewares(api)
    for resource in declared():
        # test_admission_policy.py tests the image admission policy.
        if resource.type.startswith("kubernetes:") and "Admission" not in resource.type:
            path = f"{path_of(resource.type, id_of(resource.inputs))}?fieldManager=test&force=true"
            live = api.call("PATCH", path, resource.inputs, APPLY)
            assert named_in(resource.inputs, live) == resource.inputs, resource.type


def named_in(inputs: Any, live: Any) -> Any:
    """Return the fields of `live` that the inputs specify."""
    if isinstance(inputs, dict) and isinstance(live, dict):
        return {key: named_in(value, live.get(key)) for key, value in inputs.items()}
    if isinstance(inputs, list) and isinstance(live, list) and len(inputs) == len(live):
        return [named_in(wanted, other) for wanted, other in zip(inputs, live, strict=True)]
    return live
