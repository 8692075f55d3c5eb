"""`honeydue.cloudflare.resources` against the package whose place it takes."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable
from typing import Any

import pulumi
import pytest

from honeydue.cloudflare import protection, records, zone

from . import recording
from .test_whole_program import EVERYTHING, run_anew

Wire = list[dict[str, Any]]


def about(request: dict[str, Any]) -> str:
    return f"{request.get('name')} {request.get('type')} {request.get('tok')}"


@pytest.fixture
def sent() -> Callable[[Callable[[], Any]], Wire]:
    """What a program puts on the wire, whole: every field of every request, in order of name."""
    return lambda program: sorted(recording.record(program).requests, key=about)


def test_cloudflare_resources_send_what_the_sdk_classes_send(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    import pulumi_cloudflare  # noqa: PLC0415 - two seconds, and this test alone needs it

    def theirs(type_: str, name: str, /, *, opts: pulumi.ResourceOptions, **inputs: Any) -> Any:
        given = {key: value for key, value in inputs.items() if value is not None}
        return getattr(pulumi_cloudflare, type_)(name, **given, opts=opts)

    def to_cloudflare() -> dict[str, Any]:
        return {
            resource.urn: (resource.inputs, resource.secrets, resource.additional_secret_outputs)
            for resource in run_anew(monkeypatch, EVERYTHING)
            if resource.type.startswith("cloudflare:")
        }

    ours = to_cloudflare()
    assert len({urn.split("::")[2] for urn in ours}) == 5
    for module in (records, protection, zone):
        monkeypatch.setattr(module, "CloudflareResource", theirs)
    assert ours == to_cloudflare()


def test_preview_does_not_import_the_cloudflare_sdk() -> None:
    """Two seconds (docs/decisions.md)."""
    asked = "import sys, honeydue.cloudflare.edge, honeydue.cloudflare.fetch_ranges"
    asked += "; assert 'pulumi_cloudflare' not in sys.modules"
    subprocess.run([sys.executable, "-c", asked], check=True)
