"""Test that a vendor's hint warns, and does not block a rebuild."""

from __future__ import annotations

from unittest import mock

import pytest

from honeydue.clients.hetzner import Hetzner
from honeydue.config.operation import Deploy
from honeydue.hetzner.stock import Placement
from ops.rebuild import preflight
from ops.rebuild.plan import Options, Rebuild
from tests.support import sample
from tests.support.hetzner_cloud import Running


def run_check(name: str, stack: mock.Mock, options: Options) -> preflight.Result:
    missing = {"honeydue-1": Placement("cx33", "nbg1")}
    rebuild = Rebuild(stack, stack, options, Deploy(), mock.Mock(), to_order=missing)
    with mock.patch.object(preflight, "_CHECKS", {name: preflight._CHECKS[name]}):
        (result,) = preflight.run(rebuild)
    return result


@pytest.mark.parametrize(
    ("options", "blocks", "text"),
    [
        (Options(server_type="cx33"), False, "cx33 in nbg1"),
        (Options(location="fsn1"), False, "cx33 in fsn1"),
        (Options(server_type="cx99"), True, "does not offer cx99"),
        (Options(yes=True), True, "ops rebuild --server-type cx33 --yes"),
    ],
)
def test_a_type_that_is_listed_as_unavailable_can_be_chosen(
    hetzner: Running, options: Options, blocks: bool, text: str
) -> None:
    hetzner.operate("PUT", "/sold-out/cx33/all")
    stack = mock.Mock(named=False)
    stack.settings.hetzner.return_value = Hetzner(sample.CONFIG["hcloudToken"])
    result = run_check("capacity", stack, options)
    assert result.blocks == blocks
    assert text in str(result.problem)


def test_a_rejected_probe_of_the_cloudflare_token_only_warns() -> None:
    stack = mock.Mock()
    stack.settings.cloudflare().missing_permissions.return_value = ["DNS Edit"]
    result = run_check("Cloudflare", stack, Options())
    assert not result.blocks
    assert "DNS Edit" in str(result.problem)
