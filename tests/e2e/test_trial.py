"""Runs each command in docs/trial.md, in a zone and a project shared with a live production."""

import re
import secrets
import shlex
from pathlib import Path

import httpx
import pytest

from rehearsal.home import REPOSITORY
from tests.support.operator import OPS, Operator
from tests.support.user import User

pytestmark = [pytest.mark.cluster, pytest.mark.long]

RESOURCES = ("servers", "networks", "firewalls", "primary_ips", "ssh_keys", "placement_groups")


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
