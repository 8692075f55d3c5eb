"""What `ops init` makes of the shipped stack file, with the owner's env file and without it."""

from __future__ import annotations

import io
import json
import re
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final
from unittest import mock

import pytest
import yaml

from honeydue.config import versions
from honeydue.config.models import validators
from honeydue.config.models.settings import Settings
from honeydue.ops.pulumi.stack import Stack
from honeydue.ops.setup import env_file, staging
from honeydue.production.application.pods import PodConfiguration, pod_spec
from rehearsal.tools import cache
from rehearsal.tools.binaries import KUBERNETES
from tests.honeydue.ops.moving.two_clusters import add_an_old_cluster
from tests.support import sample, shipped
from tests.support.fake_production import FakeProduction

SECRET_KEY: Final[str] = sample.CONFIG["secrets"]["SECRET_KEY"]
ENV_FILE: Final = """\
\ufeff# Production
DB_HOST=ep-a1-pooler.neon.tech\r
  POSTGRES_DB=honeyDue
DB_USER=honeydue_owner
DB_MAX_OPEN_CONNS="8"
DEBUG=False
PORT=8000
REDIS_URL=redis://:walnut@redis:6379/0
FROM_THE_SHELL
FCM_SERVER_KEY=

APNS_AUTH_KEY_ID=AB12CD34EF
APNS_AUTH_KEY_PATH=/run/apns/key.p8
APNS_TOPIC=CHANGEME_bundle_id
APPLE_IAP_KEY_PATH=/run/iap/key.p8
B2_BUCKET_NAME=honeyDueProd
B2_ENDPOINT=s3.us-east-005.backblazeb2.com
B2_KEY_ID=cherry
GREETING=good morning # everybody
CODE=xK9fQ2mZ=
SECRET_KEY=damson
"""
ANSWERS: Final[dict[str, str]] = {
    **{"DB_HOST": "db.vendor.net", "POSTGRES_DB": "honeyDue", "POSTGRES_USER": "honeydue_app"},
    **{"EMAIL_HOST": "smtp.vendor.net", "EMAIL_HOST_USER": "noreply"},
    **{"APNS_KEY_ID": "AB12CD34EF", "APNS_AUTH_KEY_ID": "AB12CD34EF", "APNS_TEAM_ID": "TEAM123456"},
    **{"APNS_TOPIC": "com.honeydue.app", "APPLE_CLIENT_ID": "com.honeydue.login"},
    **{"B2_BUCKET_NAME": "uploads", "B2_ENDPOINT": "s3.vendor.net"},
    **{"POSTGRES_PASSWORD": "correct-horse-battery", "EMAIL_HOST_PASSWORD": "mail-password"},
    **{"APNS_AUTH_KEY": "AuthKey.p8", "B2_KEY_ID": "a-b2-key-id", "B2_APP_KEY": "a-b2-key"},
    "SECRET_KEY": "no",  # Production has none yet.
}


@pytest.fixture
def new(prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> FakeProduction:
    """Provide the shipped services and variables, once the accounts are set up."""
    config = yaml.safe_load(shipped.PRODUCTION.read_text())["config"]
    names = ("honeydue:services", "honeydue:environment", "honeydue:secrets")
    prod.edit({name: config[name] for name in names})
    prod.edit({"honeydue:services.api.smokeTest": []})
    prod.edit({"honeydue:k3s": versions.K3S, "honeydue:app.path": "app"})
    prod.pulumi.resources.clear()
    (prod.folder / "app/deploy").mkdir(parents=True)
    (prod.folder / "AuthKey.p8").write_text(sample.APNS_KEY)
    monkeypatch.chdir(prod.folder)
    return prod


def init(new: FakeProduction, env: str = "", options: str = "", **answers: str) -> list[str]:
    """Run `ops init`, answer each prompt by the name in it, and return those names."""
    if env:
        (new.folder / "app/deploy/prod.env").write_text(env)
    asked: list[str] = []

    def answer() -> str:
        assert isinstance(sys.stdout, io.TextIOWrapper)
        assert isinstance(sys.stdout.buffer, io.BytesIO)
        question = sys.stdout.buffer.getvalue().decode().rpartition("\n\n")[2]
        assert "Invalid value" not in question
        if "env file" in question:
            return ""
        if "that the old cluster runs" in question:
            return "237c6b8"
        if "location" in question:
            return "ash"
        if "that production has now" in question:
            asked.append("the existing key")
            return SECRET_KEY
        asked.append(re.findall(r"\b[A-Z]\w*_\w+", question)[0])
        return (ANSWERS | answers)[asked[-1]]

    with mock.patch("builtins.input", answer):
        assert new.ops(f"init {options}") == 0
    config = new.stack.settings.written()
    assert not config["honeydue:environment"].keys() & config["honeydue:secrets"].keys()
    return asked


def values_of(new: FakeProduction, name: str = "worker") -> Mapping[str, str]:
    settings = new.stack.settings.checked()
    return settings.values_of(settings.services[name])


def mounts_of(settings: Settings, name: str) -> list[str]:
    service = settings.services[name]
    configuration = PodConfiguration(secrets="secrets", secret_names=settings.secrets_of(service))
    (container,) = json.loads(json.dumps(pod_spec(service, "", configuration)))["containers"]
    return [mount["mount_path"] for mount in container["volume_mounts"]]


def test_without_an_env_file_it_asks_for_all_that_honeydue_reads(new: FakeProduction) -> None:
    assert sorted(init(new)) == sorted(ANSWERS)

    settings = new.stack.settings.checked()
    assert settings.database_address == "db.vendor.net:5432/honeyDue"
    assert (settings.services["worker"].port, settings.services["worker"].healthcheck) == (
        6060,
        "/health",
    )
    for name in ("api", "worker"):
        values = settings.values_of(settings.services[name])
        assert values["APNS_AUTH_KEY_PATH"] in mounts_of(settings, name)
        assert values["APNS_KEY_ID"] == values["APNS_AUTH_KEY_ID"] == "AB12CD34EF"
        assert (values["APPLE_CLIENT_ID"], values["B2_APP_KEY"]) == (
            "com.honeydue.login",
            "a-b2-key",
        )
    assert new.changes_nothing("init") == 0


def test_a_new_production_gets_a_generated_secret_key(new: FakeProduction) -> None:
    init(new)
    generated = values_of(new)["SECRET_KEY"]
    assert validators.require_random_secret(generated)
    assert not new.plaintext(generated)


def test_an_existing_secret_key_is_asked_for(new: FakeProduction) -> None:
    init(new, SECRET_KEY="yes")
    assert values_of(new)["SECRET_KEY"] == SECRET_KEY


def test_a_move_never_generates_the_secret_key(new: FakeProduction) -> None:
    add_an_old_cluster(new)
    assert "SECRET_KEY" not in init(new, options="--from old.yaml")
    assert values_of(new)["SECRET_KEY"] == SECRET_KEY


def test_what_the_application_does_not_need_is_removed(new: FakeProduction) -> None:
    unwanted = ("APNS_KEY_ID", "B2_BUCKET_NAME", "B2_ENDPOINT", "B2_KEY_ID", "B2_APP_KEY")
    init(new, "", "", **dict.fromkeys(unwanted, "none"))
    assert not values_of(new).keys() & set(unwanted)
    assert new.changes_nothing("init") == 0


@pytest.mark.parametrize("written", ["myhoneydue.com", "acme.dev", "CHANGE_ME"])
def test_the_chosen_domain_is_written_into_the_variables(new: FakeProduction, written: str) -> None:
    zone_id = new.setting("honeydue:dns.zoneId")
    with new.clouds.cloudflare.store.transaction() as state:
        state["zones"][zone_id]["name"] = "acme.dev"
    others = "https://notmyhoneydue.com,https://myhoneydue.com.vendor.net"
    new.edit({"honeydue:dns": {"zone": written}, "honeydue:environment.OTHERS": others})

    assert "DB_HOST" in init(new)

    values = values_of(new, "api")
    assert values["ALLOWED_HOSTS"] == "api.acme.dev,acme.dev"
    assert values["DEFAULT_FROM_EMAIL"] == "honeyDue <noreply@acme.dev>"
    assert values["OTHERS"] == others
    assert values_of(new, "admin")["NEXT_PUBLIC_API_URL"] == "https://api.acme.dev"
    assert "myhoneydue" not in json.dumps(new.setting("honeydue:services"))


def test_beside_a_live_cluster_it_refuses_before_it_generates_a_key_and_its_advice_works(
    new: FakeProduction,
) -> None:
    new.clouds.add_record("admin", "192.0.2.9", "")

    new.refuses("init", "admin.myhoneydue.com already points to 192.0.2.9")

    assert "ops init --from KUBECONFIG" in new.output
    add_an_old_cluster(new)
    init(new, options="--from old.yaml")


def test_an_env_file_is_imported_as_kubectl_reads_it_and_only_the_rest_is_asked_for(
    new: FakeProduction,
) -> None:
    asked = init(new, ENV_FILE)

    assert set(asked) == ANSWERS.keys() - set(re.findall(r"(\w+)=(?!CHANGEME)", ENV_FILE))
    assert not new.plaintext("walnut", "cherry", "xK9fQ2mZ", "damson", "FROM_THE_SHELL")
    warned = [line.split()[1] for line in new.output.splitlines() if line.startswith("warning: ")]
    assert warned == ["DB_MAX_OPEN_CONNS", "APPLE_IAP_KEY_PATH", "GREETING"]
    assert "provides them: PORT, REDIS_URL" in new.output
    settings = new.stack.settings.checked()
    values = settings.values_of(settings.services["worker"])
    expected = {
        "DB_HOST": "ep-a1-pooler.neon.tech",
        "POSTGRES_DB": "honeyDue",
        "DB_MAX_OPEN_CONNS": '"8"',
        "GREETING": "good morning # everybody",
        "CODE": "xK9fQ2mZ=",
        "FCM_SERVER_KEY": "",
        "APNS_TOPIC": "com.honeydue.app",
    }
    assert expected.items() <= values.items()
    assert "PORT" not in values
    for name in ("api", "worker"):
        mounts = [path for path in mounts_of(settings, name) if "apns" in path]
        assert mounts == ["/run/apns/key.p8"]
    assert new.changes_nothing("init") == 0


@pytest.mark.parametrize(
    "lines",
    [
        "POSTGRES_USER=app # the password is walnut",
        "EMAIL_HOST_USER=me#walnut",
        "UPLOAD_DIR=/tmp/uploads # walnut",
        "EMAIL_HOST=smtp://me:walnut@smtp.vendor.net",
        "POSTGRES_PASSWORD=walnut\nPOSTGRES_USER=walnut",
        'POSTGRES_PASSWORD="walnut" # of the owner\nBASE_URL=https://api.vendor.net/walnut',
        "MAIL_TOKEN=walnut\nGREETING=a walnut a day",
        "MAIL_TOKEN=walnut\nNEXT_PUBLIC_API_URL=https://api.vendor.net/walnut",
    ],
)
def test_a_value_that_may_contain_a_secret_is_not_written_in_plaintext(
    new: FakeProduction, lines: str
) -> None:
    init(new, lines)

    assert not new.plaintext("walnut")
    name, _, text = lines.splitlines()[-1].partition("=")
    if not name.startswith("NEXT_PUBLIC_"):
        assert values_of(new)[name] == text


def test_an_empty_value_replaces_the_shipped_one_unless_it_is_required(new: FakeProduction) -> None:
    asked = init(new, "CORS_ALLOWED_ORIGINS=\nDEBUG=false\nEMAIL_HOST=\nSECRET_KEY=\nDB_PORT=")
    assert {"EMAIL_HOST", "SECRET_KEY"} <= set(asked)
    assert (values_of(new)["CORS_ALLOWED_ORIGINS"], values_of(new)["DB_PORT"]) == ("", "5432")
    assert "replace the stack file's values: CORS_ALLOWED_ORIGINS\n" in new.output


def test_an_imported_name_is_a_variable_or_a_secret_but_never_both(new: FakeProduction) -> None:
    new.edit({"honeydue:secrets.WELCOME": "CHANGE_ME"})
    init(new, "WELCOME=hello\nTOKEN_EXPIRY_DAYS=3\nDB_PORT=6543\nDEBUG=true # for now")
    assert {"WELCOME", "TOKEN_EXPIRY_DAYS", "DEBUG"} <= new.setting("honeydue:secrets").keys()
    assert new.setting("honeydue:environment.DB_PORT") == "6543"
    assert "ops config set --secret DEBUG" in new.output


def test_a_public_variable_is_imported_where_its_service_sets_it(new: FakeProduction) -> None:
    init(new, "NEXT_PUBLIC_API_URL=https://api.vendor.net\nNEXT_PUBLIC_THEME=dark")
    assert values_of(new, "admin")["NEXT_PUBLIC_API_URL"] == "https://api.vendor.net"
    assert "api.myhoneydue.com" not in json.dumps(new.setting("honeydue:services.admin"))
    assert "build.args: NEXT_PUBLIC_THEME" in new.output


def test_a_file_that_is_not_apples_key_is_refused_at_its_prompt(new: FakeProduction) -> None:
    init(new)
    new.edit({"honeydue:secrets.APNS_AUTH_KEY": None})
    assert new.ops("init", piped=["ca.pem", "AuthKey.p8"]) == 0
    assert new.output.count("Invalid value") == 1


def test_staging_does_not_get_the_imported_bucket(
    new: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    init(new, ENV_FILE)
    stack = Stack("staging", new.folder)
    monkeypatch.setattr("sys.stdin", io.StringIO("none\n"))

    shared = staging.copy_settings(stack)

    copied = set(json.dumps([stack.settings.written(), shared]).split('"'))
    assert "AB12CD34EF" in copied
    assert not {"honeyDueProd", "cherry", "a-b2-key", "honeyDue", "honeydue_owner"} & copied


@pytest.mark.parametrize(
    "line",
    [b"export KEY=walnut", b"-----walnut", b"KEY=wal\xffnut", b"DB_HOST=walnut", b"walnut=="],
)
def test_an_unreadable_line_is_reported_by_its_number_and_nothing_is_imported(
    new: FakeProduction, line: bytes
) -> None:
    (new.folder / "other.env").write_bytes(b"DB_HOST=db.vendor.net\n\n" + line)
    before = new.file.read_text()
    assert new.ops("init", piped=["other.env"]) == 1
    assert "its line 3 " in new.output
    assert "nut" not in new.output
    assert new.file.read_text() == before


@pytest.mark.parametrize("text", ["walnut-wood ", '"walnut wood" '])
def test_spaces_or_quotes_around_a_value_get_a_warning_without_it(
    new: FakeProduction, text: str
) -> None:
    init(new, f"POSTGRES_PASSWORD={text}\n")
    assert values_of(new)["POSTGRES_PASSWORD"] == text
    assert "warning: POSTGRES_PASSWORD" in new.output
    assert "walnut" not in new.output


def test_an_interrupted_import_leaves_the_stack_file_unchanged(
    new: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    run = subprocess.run

    def interrupted(words: list[str], **options: object) -> object:
        if "--secret" in words:
            raise KeyboardInterrupt
        return run(words, **options)  # type: ignore[call-overload]  # any of them

    (new.folder / "app/deploy/prod.env").write_text(ENV_FILE)
    before = new.file.read_text()
    monkeypatch.setattr(subprocess, "run", interrupted)
    assert new.ops("init", piped=["app/deploy/prod.env"]) == 130
    assert new.file.read_text() == before


@pytest.mark.gate
def test_kubectl_reads_the_same_values(tmp_path: Path) -> None:
    cache.make(KUBERNETES)
    file = tmp_path / "prod.env"
    file.write_text(ENV_FILE)
    create = ["create", "configmap", "test", f"--from-env-file={file}", "--dry-run=client"]
    printed = subprocess.check_output([KUBERNETES.bin / "kubectl", *create, "-ojson"])
    data = json.loads(printed)["data"]
    assert env_file.read(file) | {"FROM_THE_SHELL": ""} == data
