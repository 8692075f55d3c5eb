"""Runs other stacks next to production, in the same Hetzner project, zone and checkout."""

from __future__ import annotations

import re
import secrets
import shlex
import shutil
from pathlib import Path

import httpx
import pytest
import yaml

from rehearsal.clouds.k3s import RELEASES
from rehearsal.home import REPOSITORY, Home
from tests.support.operator import OPS, STACK_FILE, Operator
from tests.support.user import User

pytestmark = [pytest.mark.cluster, pytest.mark.long]

API, OTHER = "api.honeydue.test", "api-staging.honeydue.test"
RESOURCES = ("servers", "networks", "firewalls", "primary_ips", "ssh_keys", "placement_groups")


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
        assert len(pods(user, API)) == 1
        assert len(pods(user, OTHER) - pods(user, API)) == 1
        operator.must("pulumi", "destroy", "--yes", "--skip-preview", PULUMI_STACK="staging")
        for stack in ("staging", "prod"):
            operator.must("pulumi", "stack", "rm", "--yes", "--preserve-config", stack)
    assert [address for address in served if address[1] != 200] == []
    assert Home(operator.home).kubeconfig.read_text() == kubeconfig
    assert operator.changes() == {}


def accounts(operator: Operator) -> object:
    hetzner, zone = operator.fake_state("hcloud"), operator.fake_state("cloudflare")
    zone["certificates"] = [
        one for one in zone["certificates"].values() if not one.get("revoked_at")
    ]
    return [hetzner[kind] for kind in RESOURCES], zone


@pytest.mark.parametrize("nodes", [3, 1])
def test_the_trial_works_and_leaves_production_as_it_was(
    operator: Operator, user: User, tmp_path: Path, nodes: int
) -> None:
    """Run each command in docs/trial.md."""
    (tmp_path / ".ssh").mkdir()
    (tmp_path / ".ssh/id_ed25519.pub").write_text(
        operator.settings()["honeydue:operator"]["sshPublicKey"]
    )
    zone = (
        f"{operator.rehearsal_environment()['CLOUDFLARE_BASE_URL']}/zones/{'0123456789abcdef' * 2}"
    )
    with httpx.Client(base_url=zone, headers={"Authorization": f"Bearer {'c' * 40}"}) as cloudflare:
        for setting, value in (("ssl", "full"), ("min_tls_version", "1.1")):  # not our defaults
            cloudflare.patch(f"/settings/{setting}", json={"value": value}).raise_for_status()
    shell = {"HOME": str(tmp_path), "PULUMI_CONFIG_PASSPHRASE": secrets.token_urlsafe(32)}
    before = accounts(operator)
    steps = re.findall(r"(?m)^\$ (.*)\n([^$`].*)?", (REPOSITORY / "docs/trial.md").read_text())
    with user.requesting_continuously() as responses:
        for command, expected in steps:
            if is_lost := expected.endswith(": lost"):
                operator.rehearsal("lose", "server", expected.partition(":")[0])
            words = shlex.split(re.sub("^ops", shlex.join(OPS), command))
            words += [] if {"init", "status", "config"} & {*words} else ["--yes"]
            result = operator.run(*words, typed=f"{'h' * 64}\n{'c' * 40}\n", **shell)
            print(f"$ {command}\n{result.text[-2500:]}")
            assert (result.code, expected in result.text) == (int(is_lost), True)
            for _ in range(3 - nodes) if "init" in words else ():
                remove = ("config", "rm", "--stack=trial", "--path", "honeydue:cluster.nodes[1]")
                operator.must("pulumi", *remove, **shell)
    assert {status for _, status in responses} == {200}
    assert accounts(operator) == before
    assert operator.changes() == {}
