"""Operator mistakes that need a cluster. Each must print a specific message and change nothing.

tests/ops/test_mistakes.py has the others.
"""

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
ELSEWHERE: Final = "export PULUMI_BACKEND_URL=file://$HOME"
SECOND_STATE: Final = f"{ELSEWHERE}; pulumi stack init --no-select rehearsal"
MISTAKES: Final = {
    # Another backend
    f"{SECOND_STATE}; ops rebuild --yes": "Is this the right Pulumi backend?",
    f"{SECOND_STATE}; ops repair --yes": "state has no cluster keys",
    f"{SECOND_STATE}; ops status": "pulumi login",
    f"{SECOND_STATE}; ops deploy --yes": "has no cluster",
    "ops rebuild --new-keys --yes": "only when you type the stack's name",
    # Settings
    "with secrets.STRIPE_KEY in-clear-text; pulumi up --yes": "is not encrypted",
    "with database.backups.secretKey in-clear-text; ops status": "do not commit",
    "with environment.POSTGRES_PASSWORD in-clear-text; ops deploy": "belongs in honeydue:secrets",
    "with 'cluster.nodes[0].serverType' cx43; pulumi up --yes": "changed from cx33 to cx43",
    "with kubeconfigs.colleague 1; pulumi preview | grep -q delete || echo all stay": "all stay",
    "with 'services.admin.hosts[0]' panel; ops deploy --yes": "need your approval",
    "with dns.clientLimit 77; CLOUDFLARE_EMAIL=a@b.c pulumi up --yes": "unset CLOUDFLARE_EMAIL",
    "with dns.clientLimit 77; CLOUDFLARE_EMAIL=a@b.c ops deploy --dry-run": "1 Ruleset",
    # Commands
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
