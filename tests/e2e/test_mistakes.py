"""Common operator mistakes. Each must print a specific message and change nothing."""

from __future__ import annotations

import shlex
import sys
from pathlib import Path
from typing import Final

import pytest

from tests.support.operator import STACK_FILE, Operator

pytestmark = [pytest.mark.cluster, pytest.mark.long]

SHELL: Final = f"""
python={shlex.quote(sys.executable)}
ops() {{ "$python" -m ops "$@"; }}
with() {{ pulumi config set --plaintext --path "honeydue:$1" "$2"; }}
"""
NO_PASSPHRASE: Final = "unset PULUMI_CONFIG_PASSPHRASE"
ELSEWHERE: Final = "export PULUMI_BACKEND_URL=file://$HOME"
SECOND_STATE: Final = f"{ELSEWHERE}; pulumi stack init --no-select rehearsal"
MISTAKES: Final = {
    # Invocation and environment
    '"$python" -S -m ops status': "source .venv/bin/activate",
    "ops stauts": "Did you mean 'status'?",
    "ops status --stack production": "rerun with --stack prod",
    "ops repair --stack prd": "there is no stack prd",
    "ops rebuild --stack prod": "has no stack prod",
    "ops deploy --force": "No such option",
    "PATH=/nowhere ops status": "`pulumi` is not on the PATH",
    f"{NO_PASSPHRASE}; ops status": "passphrase of the stack rehearsal is missing",
    f"{NO_PASSPHRASE}; mkdir -p ~/.config/honeydue; echo rehearsal > ~/.config/honeydue/passphrase;"
    " ops releases": "Commit",
    "PULUMI_CONFIG_PASSPHRASE=old ops rollback": "unset PULUMI_CONFIG_PASSPHRASE",
    "PULUMI_BACKEND_URL= ops releases": "pulumi login",
    "PULUMI_BACKEND_URL=file:///nowhere ops deploy": "backend is unreachable",
    f"echo '<<<<<<< HEAD' >> {STACK_FILE}; ops status": "is not valid YAML",
    # Another backend
    f"{ELSEWHERE}; ops rebuild --yes": "the backend that you are logged in to has no stack",
    f"{SECOND_STATE}; ops rebuild --yes": "Is this the right Pulumi backend?",
    f"{SECOND_STATE}; ops repair --yes": "state has no cluster keys",
    f"{SECOND_STATE}; ops status": "pulumi login",
    f"{SECOND_STATE}; ops deploy --yes": "has no cluster",
    f"{SECOND_STATE}; pulumi up --yes": "this plan would generate new keys",
    "ops rebuild --new-keys --yes": "only when you type the stack's name",
    # Settings
    "with secrets.STRIPE_KEY in-clear-text; pulumi up --yes": "is not encrypted",
    "with database.backups.secretKey in-clear-text; ops status": "do not commit",
    "with environment.POSTGRES_PASSWORD in-clear-text; ops deploy": "belongs in honeydue:secrets",
    "with environment.EMAIL_PROT 587; ops deploy": "typo for EMAIL_PORT",
    "with environment.EMAIL_PORT 5877o; ops deploy": "must be an integer",
    "with protekt false; ops rebuild": "write protect instead of protekt",
    "with 'operator.apiCidrs[0]' 192.168.1.7/32; pulumi up --yes": "is not a public network",
    "with 'cluster.nodes[3].name' honeydue-4; pulumi up --yes": "etcd needs a majority",
    "with 'cluster.nodes[0].serverType' cx43; pulumi up --yes": "changed from cx33 to cx43",
    "with kubeconfigs.colleague 1; pulumi preview | grep -q delete || echo all stay": "all stay",
    "with 'services.admin.hosts[0]' panel; ops deploy --yes": "need your approval",
    "with dns.clientLimit 77; CLOUDFLARE_EMAIL=a@b.c pulumi up --yes": "unset CLOUDFLARE_EMAIL",
    "with dns.clientLimit 77; CLOUDFLARE_EMAIL=a@b.c ops deploy --dry-run": "1 Ruleset",
    # Commands
    "ops deploy 1234567": "has no commit 1234567",
    "with app.path ../nowhere; ops deploy": "is not a git checkout",
    "with environment.EMAIL_PORT 2525; ops deploy": "without a terminal",
    "ops rollback 1234567": "1234567 is not one of the last 30 successful releases",
    "ops nodes replace honeydue2": "choose one of honeydue-1",
    "ops database restore yesterday again": "there is no backup yesterday",
    "mkdir ~/.kube; echo https://old > ~/.kube/honeydue-rehearsal.yaml; make kubeconfig": (
        "belongs to another cluster and was not overwritten"
    ),
}


@pytest.mark.parametrize("typed", MISTAKES)
def test_operator_mistakes_get_their_error_message(
    operator: Operator, typed: str, tmp_path: Path
) -> None:
    def production() -> object:
        states = [file.read_text() for file in operator.home.glob("state/.pulumi/stacks/*/*.json")]
        return operator.servers(), states, sorted(operator.checkout.glob("Pulumi*"))

    file, before = operator.checkout / STACK_FILE, production()
    settings = file.read_text()
    output = operator.run("bash", "-c", SHELL + typed, HOME=str(tmp_path)).text
    file.write_text(settings)
    print(f"$ {typed}\n{output}")
    assert MISTAKES[typed] in output
    assert "Traceback" not in output
    assert "in-clear-text" not in output
    assert production() == before
