"""Runs staging next to production, in the same Hetzner project, zone and checkout."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
import yaml

from rehearsal.clouds.k3s import RELEASES
from rehearsal.home import Home
from tests.support.operator import OPS, STACK_FILE, Operator
from tests.support.user import User

pytestmark = [pytest.mark.cluster, pytest.mark.long]

API, OTHER = "api.honeydue.test", "api-staging.honeydue.test"


def pods(user: User, host: str) -> set[str]:
    return {user.request(host).json()["pod"] for _ in range(9)}


def test_production_and_staging_do_not_affect_each_other(
    operator: Operator, user: User, tmp_path: Path
) -> None:
    settings = yaml.safe_load((operator.checkout / STACK_FILE).read_text())["config"]
    (tmp_path / ".ssh").mkdir()
    key = settings["honeydue:operator"]["sshPublicKey"]  # Hetzner rejects duplicate keys.
    (tmp_path / ".ssh/id_ed25519.pub").write_text(key)
    # In the rehearsal, production's stack has another name.
    shutil.copy(operator.checkout / STACK_FILE, operator.checkout / "Pulumi.prod.yaml")
    operator.must("pulumi", "stack", "init", "prod", "--no-select")
    hetzner = operator.must("pulumi", "config", "get", "honeydue:hcloudToken").strip()
    init = (*OPS, "init", "--stack", "staging")
    operator.must(*init, typed=f"{hetzner}\nanother-database-password\n", HOME=str(tmp_path))
    kubeconfig = Home(operator.home).kubeconfig.read_text()

    with user.requesting_continuously() as served:
        older = f"v1.36.5+k3s1@sha256:{RELEASES['v1.36.5+k3s1']}"
        operator.must("pulumi", "config", "set", "-s", "staging", "honeydue:k3s", older)
        operator.up(PULUMI_STACK="staging")
        operator.must(*OPS, "nodes", "upgrade", "--yes", "--stack", "staging")
        assert "v1.36.5" not in operator.must(*OPS, "nodes", "--stack", "staging")
        user.soon(lambda: user.statuses(host=OTHER) == {200})
        assert len(pods(user, API)) == 3
        assert len(pods(user, OTHER) - pods(user, API)) == 1
        operator.must("pulumi", "destroy", "--yes", "--skip-preview", PULUMI_STACK="staging")
        for stack in ("staging", "prod"):
            operator.must("pulumi", "stack", "rm", "--yes", "--preserve-config", stack)
    assert [address for address in served if address[1] != 200] == []
    assert Home(operator.home).kubeconfig.read_text() == kubeconfig
    assert operator.changes() == {}
