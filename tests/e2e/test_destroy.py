"""Destroys the shared production. conftest.py runs this file last."""

from __future__ import annotations

import subprocess

import pytest

from tests.support.operator import Operator

pytestmark = [pytest.mark.cluster, pytest.mark.gate]


def test_destroy_after_a_node_loss_leaves_no_resources_and_down_leaves_no_processes(
    operator: Operator,
) -> None:
    operator.edit("honeydue:protect", lambda _: False)
    operator.up()
    # The pods of a lost node never finish terminating.
    operator.rehearsal("lose", "server", "honeydue-3")
    operator.must("pulumi", "refresh", "--yes", "--skip-preview", "--target", "**::honeydue-3")
    operator.must("pulumi", "destroy", "--yes", "--skip-preview")
    state = operator.fake_state("hcloud")
    for kind in ("servers", "networks", "firewalls", "primary_ips", "ssh_keys", "placement_groups"):
        assert state[kind] == {}, kind
    assert operator.fake_state("cloudflare")["records"] == {}
    operator.rehearsal("down")
    living = "grep -lsF -f - /proc/[0-9]*/cmdline /proc/[0-9]*/environ"
    home = f"{operator.home}\n"
    left = subprocess.run(
        living, shell=True, input=home, text=True, stdout=subprocess.PIPE, check=False
    )
    assert left.stdout == ""
