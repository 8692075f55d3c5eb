"""Paste the lines of docs/incidents/last-resorts.md that use Pulumi's real CLI."""

from __future__ import annotations

import json
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from rehearsal.cluster.processes import Supervised
from rehearsal.tools import binaries, cache
from tests.support.minimal_stack import PROJECT, environment
from tests.support.pages import blocks

pytestmark = pytest.mark.gate

PAGE: Final = "incidents/last-resorts.md"
STACK_FILE: Final = """\
config:
  honeydue:database:
    backups:
      { endpoint: s3.example, bucket: b, password: restic, accessKey: b-id, secretKey: b-key }
  honeydue:environment: { POSTGRES_USER: app, POSTGRES_DB: honeyDue }
  honeydue:secrets: { POSTGRES_PASSWORD: login, mail-worker-SMS_KEY: lost }
"""
SHARED: Final = "honeydue-secrets-8fdca17a0e"
OWN: Final = "honeydue-secrets-mail-worker-51c0ffee42"


@pytest.fixture
def shell(programs: Path, tmp_path: Path) -> dict[str, str]:
    """Write a project into `tmp_path`, and return the variables of the operator's shell."""
    (tmp_path / "Pulumi.yaml").write_text(PROJECT)
    (tmp_path / "Pulumi.prod.yaml").write_text(STACK_FILE)
    offline = {"AWS_EC2_METADATA_DISABLED": "true", "PULUMI_SKIP_UPDATE_CHECK": "true"}
    return environment(tmp_path, programs) | offline | {"HOME": str(tmp_path)}


def paste(shell: dict[str, str], script: str) -> str:
    command = ["bash", "-c", script]
    return subprocess.check_output(command, cwd=shell["HOME"], env=shell, text=True, timeout=300)


@pytest.fixture
def state_bucket(tmp_path: Path) -> Iterator[str]:
    """Serve a bucket that accepts only the state's key, and yield its URL for Pulumi."""
    cache.make(binaries.SERVERS)
    (tmp_path / "s3/state").mkdir(parents=True)
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    words = ["rclone", "serve", "s3", str(tmp_path / "s3"), f"--addr={address}", "--config="]
    words.append("--auth-key=state-id,state-key")
    log = tmp_path / "rclone.log"
    server = Supervised("rclone", words, log=log, environment={"PATH": binaries.path()}).start()
    try:
        server.wait_until(lambda: log.exists() and address in log.read_text())
        yield f"s3://state?endpoint=http://{address}&use_path_style=true&region=eu"
    finally:
        server.stop()


@pytest.mark.parametrize("key_is_in", ["variables", "a profile"])
def test_only_restic_gets_the_key_of_the_backups_while_the_state_is_in_a_bucket(
    shell: dict[str, str], state_bucket: str, tmp_path: Path, key_is_in: str
) -> None:
    shell["PULUMI_BACKEND_URL"] = state_bucket
    shell["AWS_REQUEST_CHECKSUM_CALCULATION"] = "when_required"  # rclone has no other checksums.
    if key_is_in == "variables":
        shell |= {"AWS_ACCESS_KEY_ID": "state-id", "AWS_SECRET_ACCESS_KEY": "state-key"}
        shell |= {"AWS_SESSION_TOKEN": "state-session", "AWS_DEFAULT_REGION": "eu"}
    else:
        (tmp_path / ".aws").mkdir()
        login = "[default]\naws_access_key_id=state-id\naws_secret_access_key=state-key\n"
        (tmp_path / ".aws/credentials").write_text(login)
    restic = tmp_path / "bin/restic"
    restic.parent.mkdir()
    key = "$AWS_ACCESS_KEY_ID $AWS_SECRET_ACCESS_KEY $AWS_SESSION_TOKEN $AWS_DEFAULT_REGION"
    restic.write_text(f"#!/bin/sh\necho $RESTIC_PASSWORD {key}\n")
    restic.chmod(0o755)
    paste(shell, "pulumi stack init prod")
    point_restic, log_in, *_ = blocks(PAGE, "Restore without the cluster")

    printed = paste(shell, f"{point_restic}restic\n{log_in}echo $PGUSER $PGPASSWORD $PGDATABASE")

    assert printed.splitlines() == ["restic b-id b-key", "app login honeyDue"]


def test_a_new_passphrase_gets_the_secrets_that_were_saved_from_the_cluster(
    shell: dict[str, str], tmp_path: Path
) -> None:
    saved = {
        "database-bucket/RESTIC_PASSWORD": "restic",
        "database-bucket/AWS_ACCESS_KEY_ID": "b-id",
        "database-bucket/AWS_SECRET_ACCESS_KEY": "b-key",
        "honeydue-heartbeat/URGENT_URL": "https://alerts.example/urgent",
        "honeydue-heartbeat/WARNING_URL": "https://alerts.example/warning",
        f"{SHARED}/APNS_AUTH_KEY": "first line\nlast line\n",
        f"{SHARED}/SMS_KEY": "010",
        f"{SHARED}/REDIS_URL": "generated",
        f"{OWN}/POSTGRES_PASSWORD": "login",
        f"{OWN}/SMS_KEY": "the worker's own",
    }
    for name, value in saved.items():
        file = tmp_path / "rescued" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(value)
    paste(shell, "pulumi stack init prod && pulumi config set --secret honeydue:hcloudToken lost")
    before = (tmp_path / "Pulumi.prod.yaml").read_text()
    shell["PULUMI_CONFIG_PASSPHRASE"] = "a wrong guess"
    remove, create, store, *_ = blocks(PAGE, "Start again with a new passphrase")
    store = "".join(store.replace("SECRET_IN_USE", name) for name in (SHARED, OWN))

    printed = paste(shell, f"{{ {remove}{create}{store} }} >&2; pulumi config -j --show-secrets")

    config = json.loads(printed)
    assert config["honeydue:hcloudToken"]["value"] == "CHANGE_ME"
    assert config["honeydue:database"]["objectValue"]["backups"]["password"] == "restic"
    assert config["honeydue:secrets"]["objectValue"] == {
        "POSTGRES_PASSWORD": "login",
        "APNS_AUTH_KEY": "first line\nlast line\n",
        "SMS_KEY": "010",
        "mail-worker-SMS_KEY": "the worker's own",
    }
    assert "last line" not in (tmp_path / "Pulumi.prod.yaml").read_text()
    assert (tmp_path / "rescued/Pulumi.prod.yaml").read_text() == before
