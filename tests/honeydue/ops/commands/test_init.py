"""Test `ops init` against fake vendors, with prompt answers read from a file."""

from __future__ import annotations

import io
import os
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from werkzeug.test import Client

from honeydue.clients.pulumi.state import State
from honeydue.clients.registry import Credentials
from honeydue.errors import OpsError
from honeydue.ops.commands import init
from honeydue.ops.pulumi import passphrase
from honeydue.ops.pulumi.cli import Cli
from honeydue.ops.pulumi.settings import LazySettings
from honeydue.ops.pulumi.stack import Stack
from honeydue.ops.setup import answers, questions, safeguards
from rehearsal import images
from rehearsal.clouds.cloudflare import FakeCloudflare
from rehearsal.clouds.healthchecks import CHECKS, FakeHealthchecks
from rehearsal.clouds.hetzner import FakeHetzner
from rehearsal.clouds.http import Listener
from rehearsal.home import EXAMPLE, REPOSITORY, Home
from tests.support.fake_production import FakeProduction
from tests.support.fake_pulumi import read_config, secure
from tests.support.minimal_stack import environment
from tests.support.sample import APNS_KEY
from tests.support.shipped import NEUTRAL, PRODUCTION, STACKS
from tests.support.vendor_faults import Fault, inject

ZONES = {"0123456789abcdef0123456789abcdef": "honeydue.test"}
SSH_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIA/4AcrDxjAnAP7yhVhAEhVXak29R6z9KFYsO+Rj4mBR me"
HCLOUD, CLOUDFLARE = "h" * 64, "c" * 40
TOKENS = {"builds-token": ("read", "write"), "nodes-token": ("read",)}
Answer = Callable[..., None]


@pytest.fixture
def answer(monkeypatch: pytest.MonkeyPatch) -> Answer:
    def give(*lines: str) -> None:
        monkeypatch.setattr("sys.stdin", io.StringIO("".join(f"{line}\n" for line in lines)))

    return give


@pytest.fixture
def hetzner(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeHetzner:
    cloud = FakeHetzner(tmp_path / "hetzner.json", HCLOUD, mock.Mock(), block=90)
    monkeypatch.setenv("HCLOUD_ENDPOINT", f"{Listener(cloud.wsgi_app).start().url}/v1")
    return cloud


@pytest.fixture
def cloudflare(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeCloudflare:
    cloud = FakeCloudflare(tmp_path / "cloudflare.json", CLOUDFLARE, ZONES)
    url = Listener(cloud.wsgi_app).start().url
    monkeypatch.setenv("CLOUDFLARE_BASE_URL", f"{url}/client/v4")
    return cloud


@pytest.fixture(autouse=True)
def gitea(monkeypatch: pytest.MonkeyPatch) -> None:
    """Fake a Gitea that accepts these tokens. test_real_build.py uses the real one."""

    def may(credentials: Credentials, _: str, right: str) -> bool:
        return right in TOKENS.get(credentials.token, ())

    monkeypatch.setattr("honeydue.clients.registry.has_permission", may)


@pytest.fixture
def clone(programs: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Provide a fresh clone on a machine with an SSH key and the application's checkout."""
    own = {"HOME": str(tmp_path), passphrase.FILE: str(tmp_path / "own/passphrase")}
    own["HONEYDUE_K3S"] = "http://127.0.0.1:1"  # unreachable
    for name, value in (environment(tmp_path, programs) | own).items():
        monkeypatch.setenv(name, value)
    monkeypatch.delenv(passphrase.VALUE)
    images.prepare(Home(tmp_path / "rehearsal"))
    (tmp_path / ".ssh").mkdir()
    (tmp_path / ".ssh/id_ed25519.pub").write_text(f"{SSH_KEY}\n")
    (tmp_path / "AuthKey.p8").write_text(APNS_KEY)
    # `ops` checks the settings, the zone and the registry's tokens before it calls this.
    monkeypatch.setattr("honeydue.program.apply", lambda *_: None)
    for file in (REPOSITORY / "Pulumi.yaml", PRODUCTION):
        shutil.copy(file, tmp_path)
    return tmp_path


@pytest.mark.usefixtures("hetzner")
def test_a_new_stack_gets_the_newest_tested_k3s_even_if_stable_is_newer(
    clone: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HONEYDUE_K3S", os.environ["HCLOUD_ENDPOINT"].replace("/v1", "/_rehearsal"))
    monkeypatch.setenv(passphrase.VALUE, "test")
    stack = Stack("prod", clone)
    stack.backend.create_stack()
    question = next(questions.machine_questions(stack))
    assert question.path == "honeydue:k3s"
    assert str(question.answer()).startswith("v1.36.6+k3s1@")


@pytest.mark.usefixtures("hetzner", "cloudflare")
@pytest.mark.gate
def test_init_writes_every_setting_and_a_strong_passphrase_and_previews(
    clone: Path, answer: Answer, capsys: pytest.CaptureFixture[str]
) -> None:
    healthchecks = FakeHealthchecks(clone)
    url = Listener(healthchecks).start().url
    urgent, warning = (f"{url}/{check}" for check in CHECKS)
    answer(
        *("", "", HCLOUD, CLOUDFLARE, "rehearsal/app"),
        *("none", "builds-token", "nodes-token"),
        *("db.honeydue.test", "honeyDue", "honeydue_app"),
        *("smtp.honeydue.test", "noreply@honeydue.test", "AB12CD34EF", "AB12CD34EF", "TEAM123456"),
        *("com.honeydue.app", "com.honeydue.app", "uploads", "s3.honeydue.test"),
        *("no", "correct-horse-battery", "mail-password", "~/AuthKey.p8"),
        *("a-b2-key-id", "a-b2-application-key"),
        "no",  # backups
        *("yes", f"{url}/{'f' * 36}", urgent, urgent, warning),
        *("api/version/", "/api/version/"),
    )
    init.init(Stack("prod", clone))
    assert "myhoneydue" not in str(Stack("prod", clone).settings.written())
    (request,) = Stack("prod", clone).settings.services["api"].smoke_test
    assert request.path == "/api/version/"
    for check in CHECKS.values():
        assert [ping.is_success for ping in healthchecks.pings(check)] == [True, False]
    written = [clone / "Pulumi.prod.yaml", clone / "own/passphrase"]
    before = [path.read_text() for path in written]
    answer()  # a second run would fail at its first prompt
    init.init(Stack("prod", clone))
    assert [path.read_text() for path in written] == before
    assert written[1].stat().st_mode & 0o777 == 0o600
    assert not passphrase.is_weak()
    output = capsys.readouterr().out
    assert "days old" in output, "the age of the K3s that the program carries"
    for secret in (HCLOUD, CLOUDFLARE, *TOKENS, before[1].strip()):
        assert secret not in output


@pytest.mark.parametrize("weak", ["correct-horse", "a" * 30])
def test_a_weak_passphrase_is_refused_for_a_new_stack(
    weak: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(passphrase.VALUE, weak)
    with pytest.raises(OpsError, match="unset PULUMI_CONFIG_PASSPHRASE"):
        passphrase.generate_unless_set()


def test_init_creates_no_stack_with_a_weak_passphrase(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    prod.file.write_text("config: {}\n")
    monkeypatch.setenv(passphrase.VALUE, "correct-horse")

    assert prod.ops("init") == 1

    assert "is weak" in prod.output
    assert not [line for line in prod.pulumi.command_lines if "stack init" in line]


def test_init_tells_the_operator_to_keep_a_new_passphrase_before_it_asks_for_anything(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    prod.file.write_text(PRODUCTION.read_text())
    file = prod.folder / "passphrase"
    monkeypatch.delenv(passphrase.VALUE)
    monkeypatch.setenv(passphrase.FILE, str(file))
    monkeypatch.chdir(prod.folder)
    advice = "Copy it into your password manager: without it, all secrets are lost."

    prod.refuses("init", "the input ended at this prompt: The name of your product")

    assert f"{file}\n{advice}" in prod.output
    assert file.read_text().strip() not in prod.output
    prod.refuses("init", "the input ended at this prompt")
    assert advice not in prod.output, "the second run has generated no passphrase"


@pytest.mark.parametrize("is_in_a_file", [True, False])
def test_a_stack_that_pulumi_cloud_encrypts_is_refused_before_any_secret_is_entered(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch, is_in_a_file: bool
) -> None:
    """`pulumi stack init` has created the stack, and has left the stack file without a salt."""
    prod.pulumi.backend_url = "https://app.pulumi.com/anna"
    prod.file.write_text(PRODUCTION.read_text())
    file = prod.folder / "passphrase"
    command = "stack change-secrets-provider passphrase --stack prod"
    if is_in_a_file:
        monkeypatch.delenv(passphrase.VALUE)
        monkeypatch.setenv(passphrase.FILE, str(file))
    monkeypatch.chdir(prod.folder)

    prod.refuses("init", "a key of Pulumi Cloud")

    if is_in_a_file:
        assert f"pulumi {command} < {file}\n" in prod.output
        assert file.read_text()
    else:
        assert f"printenv {passphrase.VALUE} | pulumi {command}\n" in prod.output
    prod.file.write_text(f"encryptionsalt: v1:salt\n{PRODUCTION.read_text()}")
    prod.refuses("init", "the input ended at this prompt: The name of your product")


def test_the_hetzner_token_must_be_valid_and_have_write_access(
    hetzner: FakeHetzner, answer: Answer, capsys: pytest.CaptureFixture[str]
) -> None:
    before = hetzner.app.store.snapshot()
    inject(hetzner.app, Fault("status", "POST", status=403, code="forbidden"))
    answer("too short", HCLOUD, "H" * 64, HCLOUD)
    assert answers.ask_for_hetzner_token() == HCLOUD
    output = capsys.readouterr().out
    assert output.count("Invalid value") == 3
    assert "Read & Write" in output
    assert hetzner.app.store.snapshot() == before


def test_init_only_warns_of_each_missing_cloudflare_permission(
    cloudflare: FakeCloudflare, answer: Answer, capsys: pytest.CaptureFixture[str]
) -> None:
    before = cloudflare.app.store.snapshot()
    for path in ("/zones/*/dns_records", "/certificates"):
        inject(cloudflare.app, Fault("status", path=path, status=403, code="10000"))
    answer("y" * 40, CLOUDFLARE)
    stack = mock.Mock()
    stack.settings.zone, stack.settings.written = "", dict
    stack.settings.cloudflare_token = answers.ask_for_cloudflare_token()
    assert answers.choose_and_save_zone(stack) in ZONES
    output = capsys.readouterr().out
    assert "not a valid Cloudflare token" in output
    assert "may be missing the permission DNS Edit, SSL and Certificates Edit" in output
    assert cloudflare.app.store.snapshot() == before


def test_init_requires_a_read_only_token_for_nodes_and_a_writing_one_for_builds(
    answer: Answer, capsys: pytest.CaptureFixture[str]
) -> None:
    stack = Stack("prod", STACKS)  # The shipped settings name a registry.
    answer("unknown-token", "builds-token", "nodes-token", "nodes-token", "builds-token")
    assert answers.ask_for_registry_token(stack, "read") == "nodes-token"
    assert "also has write access" in capsys.readouterr().out
    assert answers.ask_for_registry_token(stack, "write") == "builds-token"


@pytest.mark.usefixtures("hetzner", "cloudflare")
@pytest.mark.gate
def test_another_product_needs_one_run_and_its_staging_shares_nothing_unseen(
    clone: Path, answer: Answer, capsys: pytest.CaptureFixture[str]
) -> None:
    stack = Stack("prod", clone)
    api = {"build": {"target": "api"}, "port": 80, "hosts": ["api"], "secrets": "all"}
    api["environment"] = {"MEDIA": "s3://media", "LANGUAGE": "de"}
    stack.settings.set("honeydue:services", {"api": api})
    stack.settings.set("honeydue:environment", {"DB_NAME": "CHANGE_ME"})
    stack.settings.set("honeydue:secrets", {"DB_PASSWORD": "CHANGE_ME"})
    answer(
        *("notes", "registry.acme.dev/acme", "", HCLOUD, CLOUDFLARE, "rehearsal/app"),
        *("builds-token", "nodes-token", "notes", "a-password"),
        "no",  # backups
        "no",  # alerts
        "none",  # the smoke test
    )
    init.init(stack)
    assert stack.settings.checked().image_prefix == "registry.acme.dev/acme/notes"
    assert stack.settings.checked().environment == {"DB_NAME": "notes"}

    staging = Stack("staging", clone)
    answer("", "1", "s3://trial-media", HCLOUD, "trial", "b-password")
    init.init(staging)
    assert "LANGUAGE" in capsys.readouterr().out
    settings = staging.settings.checked()
    own = {"DB_NAME": "trial", "DB_PASSWORD": "b-password", "MEDIA": "s3://trial-media"}
    assert settings.values_of(settings.services["api"]) == own | {"LANGUAGE": "de"}
    assert settings.cluster.name == "notes-staging"


@pytest.mark.gate
def test_ctrl_d_at_the_prompt_for_the_passphrase_ends_init_with_the_error(
    clone: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv(passphrase.FILE)
    monkeypatch.setenv(passphrase.VALUE, "the right one")
    stack = Stack("prod", clone)
    stack.backend.create_stack()
    stack.settings.set("honeydue:hcloudToken", HCLOUD, secret=True)
    monkeypatch.setenv(passphrase.VALUE, "a wrong one")
    monkeypatch.setattr("sys.stdin", mock.Mock(isatty=lambda: True))
    prompt = mock.Mock(side_effect=["another wrong one", EOFError])
    monkeypatch.setattr("getpass.getpass", prompt)

    with pytest.raises(OpsError, match="the passphrase of the stack prod is wrong"):
        init.init(Stack("prod", clone))

    assert prompt.call_count == 2


def test_init_overwrites_neither_a_trials_settings_nor_the_means_to_decrypt_them(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A generated passphrase would hide that the operator has yet to provide the real one."""
    trial, text = prod.folder / "Pulumi.trial.yaml", "encryptionsalt: v1:salt\nconfig: {}\n"
    trial.write_text(text)
    monkeypatch.delenv(passphrase.VALUE)
    monkeypatch.setenv(passphrase.FILE, str(prod.folder / "passphrase"))

    prod.ops("init --stack trial")

    assert trial.read_text() == text
    assert not (prod.folder / "passphrase").exists()


@pytest.mark.parametrize(
    ("mode", "ssl"), [("full", "full"), ("off", "flexible"), ("origin_pull", "strict")]
)
def test_the_ssl_mode_of_a_zone_that_proxies_other_servers_is_kept(
    prod: FakeProduction, mode: str, ssl: str
) -> None:
    settings = prod.stack.settings
    with prod.clouds.cloudflare.store.transaction() as state:
        state["settings"][settings.zone_id]["ssl"]["value"] = mode
        for record in state["records"].values():
            record["proxied"] = True

    answers.keep_encryption(prod.stack, settings.zone_id)

    assert prod.setting("honeydue:dns.ssl") == ssl


class FakeSettings(LazySettings):
    """Stack settings whose secrets have the fake Pulumi's encryption."""

    def decrypted(self) -> dict[str, Any]:
        return read_config(self.file)

    def set(self, path: str, new: Any, *, secret: bool = False) -> None:
        super().set(path, secure(new) if secret else new)


@pytest.fixture
def without_pulumi(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[str], Stack]:
    """Provide new stacks with a fake Pulumi, which needs no second to encrypt each answer."""
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("HONEYDUE_K3S", "http://127.0.0.1:1")  # unreachable
    monkeypatch.setenv(passphrase.VALUE, "Kq7vT2mZx9Lw4Rb8Nc3Hd6Jf1Gs5Pw0Y")
    (tmp_path / ".ssh").mkdir()
    (tmp_path / ".ssh/id_ed25519.pub").write_text(f"{SSH_KEY}\n")
    (tmp_path / "infra").mkdir()

    def create(name: str) -> Stack:
        stack = Stack(name, tmp_path / "infra")
        stack.settings = FakeSettings(Cli(name, stack.folder))
        stack.backend = mock.Mock(state=State, url=lambda: "s3://state")
        stack.engine = mock.Mock()
        return stack

    return create


@pytest.mark.usefixtures("hetzner", "cloudflare")
@pytest.mark.gate
def test_one_run_completes_the_stack_file_of_a_new_project(
    without_pulumi: Callable[[str], Stack],
    tmp_path: Path,
    answer: Answer,
    capsys: pytest.CaptureFixture[str],
) -> None:
    stack = without_pulumi("prod")
    shutil.copy(NEUTRAL, stack.folder)
    images.make_checkout(EXAMPLE, tmp_path / "notes")
    answer(
        *("notes", "registry.acme.dev/acme", "", HCLOUD, CLOUDFLARE),
        "../notes",
        "none",  # the env file
        *("builds-token", "nodes-token"),
        *("pg.vendor.net", "notes", "notes", "a-password"),
        *("s3.vendor.net", "nbg1", "notes-backups", "an-access-key", "a-secret-key"),
        "no",  # alerts
        "none",  # the smoke test
    )
    init.init(stack)
    settings = stack.settings.checked()
    assert settings.image_prefix == "registry.acme.dev/acme/notes"
    assert f"config get --stack prod --path {questions.BACKUP_PASSWORD}" in capsys.readouterr().out


@pytest.mark.usefixtures("cloudflare")
@pytest.mark.gate
def test_the_trial_needs_only_two_tokens_and_does_not_reuse_productions_ssh_key(
    without_pulumi: Callable[[str], Stack], hetzner: FakeHetzner, answer: Answer
) -> None:
    """Hetzner rejects a key that the project already has."""
    key = {"name": "honeydue-operator", "public_key": SSH_KEY}
    login = {"Authorization": f"Bearer {HCLOUD}"}
    assert Client(hetzner.wsgi_app).post("/v1/ssh_keys", json=key, headers=login).status_code == 201
    stack = without_pulumi("trial")
    answer(HCLOUD, CLOUDFLARE)
    init.init(stack)
    settings = stack.settings.checked()
    assert settings.hosts == ["honeydue-trial.honeydue.test"]
    assert settings.operator.ssh_public_key.split()[1] not in SSH_KEY


def test_a_declined_smoke_test_is_not_asked_for_again(prod: FakeProduction, answer: Answer) -> None:
    answer("none")
    for _ in range(2):
        safeguards.ask_for_a_smoke_test(prod.stack)
    assert prod.setting("honeydue:services.api.smokeTest") == []
