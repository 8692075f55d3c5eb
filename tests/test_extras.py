"""Run the shipped examples/extras on Pulumi's mocks."""

from __future__ import annotations

import hashlib
import runpy
from collections.abc import Mapping
from typing import Any

import pulumi

from tests.support import shipped
from tests.support.recording import Recorded, record

SETTINGS = ("mailServer", "spf", "zone", "zoneId", "accountId")


def outputs(resource: Recorded) -> dict[str, Any]:
    return {"value": "a-token"} if resource.type.endswith(":AccountToken") else {}


def read(_type: str, inputs: Mapping[str, Any]) -> dict[str, Any]:
    assert inputs["name"].endswith("/honeydue/prod")
    return {"outputs": {"adminKubeconfig": "production's"}, "secretOutputNames": []}


def test_the_example_declares_its_records_its_bucket_and_its_object() -> None:
    def program() -> None:
        pulumi.runtime.set_all_config({f"honeydue:{name}": name for name in SETTINGS})
        runpy.run_path(str(shipped.EXTRAS))

    extras = record(program, outputs=outputs, call=read, stack="prod")

    assert {item.inputs["type"] for item in extras.all("DnsRecord")} == {"MX", "TXT"}
    assert extras.named("cluster").inputs["kubeconfig"] == "production's"
    assert extras.named("tools").provider.startswith(extras.named("cluster").urn)
    assert extras.exports["secretKey"] == hashlib.sha256(b"a-token").hexdigest()
    assert extras.secret_exports == {"secretKey"}
