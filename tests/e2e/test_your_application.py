"""Follows docs/your-application.md."""

from __future__ import annotations

import base64
import re
import shutil
import sys
from pathlib import Path
from typing import Final

import pytest

from rehearsal import images, serve
from rehearsal.home import EXAMPLE, REPOSITORY, Home
from rehearsal.registry.gitea import PULL_TOKEN
from tests.e2e.setups import (
    rehearsal_output,
    rehearse,
)
from tests.support.actions import objects, output_of, templates
from tests.support.operator import OPS, Operator
from tests.support.sample import SSH_KEY
from tests.support.user import User

PAGE: Final = (REPOSITORY / "docs/your-application.md").read_text()
SETTINGS, REHEARSAL, _ = re.findall(r"(?s)```\w+\n(.*?)```", PAGE)
REAL: Final = "a-real-credential"
ENCRYPTED: Final = (
    f"{SETTINGS}  honeydue:hcloudToken: {{ secure: {REAL} }}\nencryptionsalt: {REAL}\n"
)
SHELL: Final = (
    *("HCLOUD_TOKEN", "CLOUDFLARE_API_TOKEN", "AWS_SECRET_ACCESS_KEY", "PGPASSWORD", "KUBECONFIG"),
    *("PULUMI_ACCESS_TOKEN", "PULUMI_CONFIG_PASSPHRASE", "PULUMI_BACKEND_URL", "BUILDX_BUILDER"),
)


def own_stack(operator: Operator) -> None:
    images.make_checkout(EXAMPLE, operator.checkout.with_name("notes"))
    (operator.checkout / "Pulumi.prod.yaml").write_text(ENCRYPTED)
    rehearse(operator, "--stack", "prod", **dict.fromkeys(SHELL, REAL))


pytestmark = [pytest.mark.cluster, pytest.mark.long, pytest.mark.production(setup=own_stack)]


def test_a_rehearsal_neither_edits_the_stack_file_nor_inherits_credentials(
    operator: Operator,
) -> None:
    file = operator.checkout / "Pulumi.prod.yaml"
    output = rehearsal_output(operator)
    assert re.search("(?s)Settings replaced.*SESSION_KEY.*Not tested.*Your code", output)
    assert User(operator).statuses(host="notes.acme.dev") == {200}
    assert file.read_text() == ENCRYPTED
    assert REAL not in file.with_name("Pulumi.rehearsal-prod.yaml").read_text()
    assert REAL not in Path(f"/proc/{serve.serving(Home(operator.home))}/environ").read_text()


def test_the_service_keeps_a_restored_database_after_a_rebuild(operator: Operator) -> None:
    lines = REHEARSAL.replace("ops ", "python -m ops ")
    restore, rebuild = lines.replace("python", sys.executable).splitlines()[2:]
    (switch,) = re.findall("pulumi config .*", output_of(operator, "sh", "-c", restore))
    operator.must("sh", "-c", switch)
    operator.up()
    output_of(operator, "sh", "-c", rebuild)
    (source,) = templates(operator)["web"]["spec"]["containers"][0]["envFrom"]
    url = objects(operator, "secrets")[source["secretRef"]["name"]]["data"]["DATABASE_URL"]
    assert b":made%2Fup%3Ap%40ssword@db.honeydue.test:5432/restored?" in base64.b64decode(url)
    query = ("--", "-Atc", "SELECT current_database()")
    assert "restored" in output_of(operator, *OPS, "database", "psql", *query)


def test_one_run_of_init_reaches_the_preview(operator: Operator, tmp_path: Path) -> None:
    operator.rehearsal("down")
    shutil.rmtree(Home(operator.home).clouds)  # The fakes now act as new, empty accounts.
    (operator.checkout / "Pulumi.prod.yaml").write_text(SETTINGS)
    (tmp_path / ".ssh").mkdir()
    (tmp_path / ".ssh/id_ed25519.pub").write_text(SSH_KEY)
    shell = {"HOME": str(tmp_path), "PULUMI_STACK": "prod"}
    shell["PULUMI_CONFIG_PASSPHRASE"] = "Kq7vT2mZx9Lw4Rb8Nc3Hd6Jf1Gs5Pw0Yt2Ue4Io6"
    answers = (
        *("", "registry.acme.dev/acme", "", "h" * 64, "c" * 40, "a-token-that-pushes", PULL_TOKEN),
        *("a-session-key", "pg.vendor.net", "", "notes", "notes", "a-password"),
        *("s3.vendor.net", "nbg1", "notes-backups", "an-access-key", "a-secret-key"),
        "no",
    )
    text = operator.must(*OPS, "init", typed="\n".join(answers) + "\n", **shell)
    print(text)
    assert not re.search("Invalid value|not verified|treytartt", text)
    assert "config get --stack prod --path honeydue:database.backups.password" in text
    assert "web may use only these outbound ports: 443, 587, 5432" in text
