"""Paste each fix that uses `ops config`, and see that the deploy then passes."""

from __future__ import annotations

import io
import re
from typing import Any, Final

import pytest

from tests.support.fake_production import FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import secure
from tests.support.sample import APNS_KEY

TOKEN: Final = "sk_live_Kq7vT2mZx9Lw4R"
USERS: Final = "anna:$2y$05$" + "a" * 53
OWN: Final = "services.api.environment"
MAIL: Final = {"environment.EMAIL_HOST": "smtp.vendor.net"}
CASES: Final[dict[str, tuple[dict[str, Any], str]]] = {
    "a shared variable is a secret": ({"environment.STRIPE": TOKEN}, TOKEN),
    "a service's variable is a secret": ({f"{OWN}.STRIPE": TOKEN}, TOKEN),
    "a shared variable is encrypted": ({"environment.STRIPE": secure(TOKEN)}, TOKEN),
    "a service's variable is encrypted": ({f"{OWN}.STRIPE": secure(TOKEN)}, TOKEN),
    "a secret is not encrypted": ({"secrets.api-STRIPE": TOKEN}, TOKEN),
    "a secret is missing": ({"services.api.files": {"/key": {"secret": "KEY"}}}, TOKEN),
    "a login is missing": (
        {"services.api.middlewares": [{"basicAuth": {"secret": "USERS"}}]},
        f"{USERS}\n\n",  # as htpasswd prints it
    ),
    "a secret is a placeholder": ({"secrets.SECRET_KEY": "CHANGE_ME"}, f"{TOKEN}\n"),
    "a variable is a placeholder": ({"environment.SENDER": "a@example.com"}, ""),
    "a key is cut off": ({"secrets.api-APNS_AUTH_KEY": secure(APNS_KEY[:99])}, APNS_KEY),
    "a service is removed": ({"secrets.gone-DSN": secure(TOKEN)}, ""),
    "Redis's address is shared": (
        {"services.api.calls": ["redis"], "environment.REDIS_URL": "redis://redis"},
        "",
    ),
    "Redis's address is a service's": (
        {"services.api.calls": ["redis"], "secrets.api-REDIS_URL": secure("redis://redis")},
        "",
    ),
    "the mail port is shared": ({**MAIL, "environment.EMAIL_PORT": "465"}, ""),
    "the mail port is a service's": ({**MAIL, f"{OWN}.EMAIL_PORT": "25"}, ""),
    "the mail port is a secret": ({**MAIL, "secrets.api-EMAIL_PORT": secure("25")}, "587\n"),
}
"""The edits of the stack file, and the input that the fix reads."""


@pytest.mark.parametrize("case", CASES)
def test_the_fix_works_when_it_is_pasted(prod: FakeProduction, case: str) -> None:
    edits, text = CASES[case]
    FakeProgram(prod).edit(edits)
    prod.refuses("deploy --settings-only --yes", "1 invalid or missing setting")
    (command,) = re.findall(r"(?m)^    fix: .*\bops (config [^<\n]*)", prod.output)

    stdin: Any = io.TextIOWrapper(io.BytesIO(text.encode()))
    assert prod.run(command, stdin) == 0, prod.output

    assert not prod.stack.settings.checked().warnings
    assert TOKEN not in prod.file.read_text()
