"""Runs each command in docs/stolen-laptop.md, and checks that stolen credentials stop working."""

from __future__ import annotations

import re
import shlex
from pathlib import Path
from secrets import token_hex
from typing import Final

import pytest
import yaml

from rehearsal import serve
from rehearsal.environment import PASSPHRASE
from rehearsal.home import REPOSITORY, Home
from tests.e2e.setups import (
    three_nodes,
)
from tests.support.operator import NODES, OPS, Operator
from tests.support.user import User

pytestmark = [pytest.mark.cluster, pytest.mark.long, pytest.mark.production(setup=three_nodes)]

LINES: Final = [
    line.strip()
    for line in (REPOSITORY / "docs/stolen-laptop.md").read_text().splitlines()
    if line.startswith("    ")
]
NEW_KEYS: Final = LINES.index("ops rebuild --new-keys")
CHANGE_PASSPHRASE: Final = re.search(
    r"To change it:\n\n```sh\n(.+?)```",
    (REPOSITORY / "docs/book/07-configuration-and-secrets.md").read_text(),
    re.DOTALL,
)
TYPED: Final = {
    "pulumi config set --secret honeydue:hcloudToken": token_hex(32),
    "pulumi config set --secret honeydue:cloudflareToken": token_hex(32),
    "pulumi config set --secret --path honeydue:registry.token": "another-registry-token",
    "pulumi config set --secret --path 'docker:registryAuth[0].password'": "another-pull-token",
    "pulumi config set --secret --path honeydue:database.backups.accessKey": "another-key-id",
    "pulumi config set --secret --path honeydue:database.backups.secretKey": "another-key",
}


def follow(operator: Operator, line: str, home: Path) -> None:
    """Run a command from the page, and answer its prompts."""
    words, environment = shlex.split(line), dict[str, str]()
    if line == "pulumi up":
        words += ["--yes", "--skip-preview"]
    if line.startswith("ops"):
        words = [*OPS, *words[1:], "--yes", "--stack=rehearsal"]
    if words[0] == "make":  # Skip the virtualenv setup, even if the requirements are newer.
        words += ["-o", ".venv/.set-up"]
        # Only for make: with another HOME, `ops` counts as another user and cannot resume a run.
        environment["HOME"] = str(home)
    operator.must(*words, typed=TYPED.get(line, ""), **environment)


def test_stolen_laptop_runbook_locks_the_thief_out_without_downtime(
    operator: Operator, user: User, tmp_path: Path
) -> None:
    stolen = operator.output("kubeconfig-operator")
    assert operator.refusal(stolen) == ""
    place = serve.place(Home(operator.home))
    for port, name in ((place.hcloud, "hcloudToken"), (place.cloudflare, "cloudflareToken")):
        token = operator.must("pulumi", "config", "get", f"honeydue:{name}").strip()
        serve.control(port, "DELETE", f"/tokens/{token}")  # The runbook starts by revoking these.

    with user.requesting_continuously() as responses:
        for line in LINES[:NEW_KEYS]:
            follow(operator, line, tmp_path)
    assert [response for response in responses if response[1] != 200] == []
    assert "Forbidden" in operator.refusal(stolen)
    written = (tmp_path / ".kube/honeydue-rehearsal.yaml").read_text()
    assert operator.refusal(written) == ""
    waits_for_new_nodes = {"update": ["configuration-pull", "infrastructure"]}
    assert operator.changes() == waits_for_new_nodes


def test_the_documented_passphrase_change_works(operator: Operator, tmp_path: Path) -> None:
    assert CHANGE_PASSPHRASE
    planned = operator.changes()
    script = CHANGE_PASSPHRASE[1].replace("--stack prod", "--stack rehearsal")
    operator.must("sh", "-c", script, HOME=str(tmp_path))
    new = (tmp_path / ".config/honeydue/passphrase").read_text().strip()
    assert operator.run("pulumi", "config", "get", "honeydue:hcloudToken").code, "with the old one"
    back = ("pulumi", "stack", "change-secrets-provider", "passphrase")
    operator.must(*back, typed=f"{PASSPHRASE}\n", PULUMI_CONFIG_PASSPHRASE=new)
    assert operator.changes() == planned


def test_rebuild_with_new_keys_revokes_old_keys_although_it_is_killed_twice(
    operator: Operator, user: User, tmp_path: Path
) -> None:
    (thief,) = yaml.safe_load(operator.output("adminKubeconfig"))["users"]
    before = operator.servers()
    new_keys = (*OPS, "rebuild", "--new-keys", "--yes", "--stack=rehearsal")
    for line in ("honeydue-2 is powered off", "creating the cluster's objects"):
        operator.kill_at(line, *new_keys)
    for line in LINES[NEW_KEYS:]:
        follow(operator, line, tmp_path)
    assert operator.new_since(before) == set()
    config = yaml.safe_load(operator.output("kubeconfig-operator"))
    config["users"][0]["user"] = thief["user"]
    assert "Unauthorized" in operator.refusal(yaml.safe_dump(config))
    assert operator.ready_nodes() == NODES
    assert user.statuses() == {200}
    assert operator.changes() == {}
