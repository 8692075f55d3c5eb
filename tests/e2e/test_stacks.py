"""Runs other stacks next to production, in the same Hetzner project, zone and checkout."""

from __future__ import annotations

import re
import secrets
import shlex
import shutil
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest
import yaml

from rehearsal.clouds.k3s import RELEASES
from rehearsal.home import REPOSITORY, Home
from tests.support.operator import OPS, STACK_FILE, CommandResult, Operator
from tests.support.user import User

pytestmark = [pytest.mark.cluster, pytest.mark.long]

API, OTHER = "api.honeydue.test", "api-staging.honeydue.test"
FIRST, UP = "honeydue-trial-1", "pulumi up --stack trial"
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


@dataclass(frozen=True)
class Trial:
    """The operator's shell during docs/trial.md."""

    operator: Operator
    shell: dict[str, str]

    def paste(self, command: str) -> CommandResult:
        words = shlex.split(re.sub(r"\bops\b", shlex.join(OPS), command))
        words += [] if {"init", "status", "config"} & {*words} else ["--yes"]
        result = self.operator.run("env", *words, typed=f"{'h' * 64}\n{'c' * 40}\n", **self.shell)
        print(f"$ {command}\n{result.text[-2500:]}")
        return result

    def configure(self, arguments: str) -> None:
        assert self.paste(f"pulumi config {arguments} --stack trial --path").code == 0

    def fail_to_order(self, *options: str) -> None:
        assert self.operator.rehearsal("refuse-order", FIRST, *options).code == 0
        assert self.paste(UP).code
        assert FIRST not in self.operator.servers()

    def follow_the_preview(self) -> None:
        result = self.paste(UP)
        fix = re.search(r"(?s)error: .*?fix: [^\n]*?(PULUMI_STACK=trial ops \w+)", result.text)
        assert fix
        assert self.paste(fix[1]).code == 0

    def use_the_console(self, expected: str) -> bool:
        """Cause the failure that the page expects next, and return whether there is one."""
        name, _, symptom = expected.partition(": ")
        if symptom == "lost":
            self.operator.rehearsal("lose", "server", name)
        elif symptom == "off":
            endpoint = self.operator.rehearsal_environment()["HCLOUD_ENDPOINT"]
            url = f"{endpoint}/servers/{self.operator.servers()[name]['id']}/actions/poweroff"
            httpx.post(url, headers={"Authorization": "Bearer any"}, timeout=60).raise_for_status()
        return symptom in ("lost", "off")


def refused_early_then_late(trial: Trial) -> None:
    trial.fail_to_order()
    trial.fail_to_order("--late")
    trial.follow_the_preview()
    result = trial.paste(UP)
    assert (result.code, "Production runs revision" in result.text) == (0, True)


def one_node_refused_then_moved(trial: Trial) -> None:
    for _ in range(2):
        trial.configure("rm honeydue:cluster.nodes[1]")
    trial.fail_to_order()
    trial.configure("set honeydue:cluster.nodes[0].location fsn1")
    trial.follow_the_preview()
    assert trial.operator.servers()[FIRST]["location"]["name"] == "fsn1"


@pytest.mark.parametrize("first_up", [refused_early_then_late, one_node_refused_then_moved])
def test_the_trial_works_and_leaves_production_as_it_was(
    operator: Operator, user: User, tmp_path: Path, first_up: Callable[[Trial], None]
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
    trial, before = Trial(operator, shell), accounts(operator)
    steps = re.findall(r"(?m)^\$ (.*)\n([^$`].*)?", (REPOSITORY / "docs/trial.md").read_text())
    with user.requesting_continuously() as responses:
        for command, expected in steps:
            if expected == "Production runs revision 1":
                first_up(trial)
                continue
            is_unhealthy = trial.use_the_console(expected)
            result = trial.paste(command)
            text = re.sub(r"(?<=revision )\d+", "", expected)  # A failed run takes a number too.
            assert (result.code, text in result.text) == (int(is_unhealthy), True)
    assert {status for _, status in responses} == {200}
    assert accounts(operator) == before
    assert operator.changes() == {}
