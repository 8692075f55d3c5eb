"""Runs a real Gitea registry on loopback, with the user from Pulumi.rehearsal.yaml.

    gitea/            the working directory: database and packages
    gitea/app.ini     regenerated on each start

Even public packages require a login, so that an invalid pull secret is detected. Mail, update
checks and external avatars are disabled.
"""

import contextlib
import hashlib
import os
import shutil
import sqlite3
import subprocess
from pathlib import Path
from typing import Final

from rehearsal.cluster.processes import Supervised, is_responding, refuse_taken
from rehearsal.home import RehearsalError
from rehearsal.tools.binaries import REGISTRY

USER: Final = "admin"
PASSWORD: Final = "rehearsal-registry"
PULL_TOKEN: Final = "0123456789abcdef0123456789abcdef01234567"
"""A token for USER with only the read:package scope."""
INI: Final = """\
WORK_PATH = {folder}
RUN_MODE = prod
# Only BuildKit needs root; Gitea beside it opens no port but this one on loopback.
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true

[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {port}
ROOT_URL = http://127.0.0.1:{port}/
DISABLE_SSH = true
OFFLINE_MODE = true

[database]
DB_TYPE = sqlite3
PATH = {folder}/data/gitea.db
SQLITE_JOURNAL_MODE = WAL

[security]
INSTALL_LOCK = true
# The password is public. Gitea's usual hash takes a tenth of a second of each login, and a release
# logs in thirty times; in production the token is hashed once and remembered.
PASSWORD_HASH_ALGO = pbkdf2$1$50
SECRET_KEY = rehearsal
INTERNAL_TOKEN = rehearsal

[oauth2]
ENABLED = false
JWT_SECRET = cmVoZWFyc2FsLXJlaGVhcnNhbC1yZWhlYXJzYWwtcmU

[service]
REQUIRE_SIGNIN_VIEW = true
DISABLE_REGISTRATION = true

[actions]
ENABLED = false

[cron.update_checker]
ENABLED = false

[indexer]
ISSUE_INDEXER_TYPE = db

[log]
MODE = console
LEVEL = Warn
"""


def start(folder: Path, port: int, log: Path) -> Supervised:
    """Start Gitea and wait until it responds on 127.0.0.1:<port>."""
    refuse_taken(port)
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "app.ini").write_text(INI.format(folder=folder, port=port))
    gitea = [str(REGISTRY.bin / "gitea"), "--config", str(folder / "app.ini")]
    # Use a clean environment: Gitea reads variables, and git reads the operator's configuration.
    environment = {"HOME": str(folder), "PATH": os.environ["PATH"], "USER": "root"}
    if not (folder / "made").exists():
        shutil.rmtree(folder / "data", ignore_errors=True)  # possibly left by a killed run
        who = ["--username", USER, "--password", PASSWORD, "--email", f"{USER}@honeydue.test"]
        create = ["admin", "user", "create", "--admin", "--must-change-password=false", *who]
        for words in (["migrate"], create):
            done = subprocess.run(
                [*gitea, *words], env=environment, capture_output=True, text=True, check=False
            )
            if done.returncode:
                raise RehearsalError(f"Gitea failed: {done.stderr[-300:]}\n  fix: make reset")
        _make_pull_token(folder / "data" / "gitea.db")
        (folder / "made").touch()
    process = Supervised("gitea", [*gitea, "web"], log=log, environment=environment).start()
    return process.wait_until(lambda: is_responding("127.0.0.1", port, "/api/healthz"))


def _make_pull_token(file: Path) -> None:
    """Insert the access token that nodes use to pull images into Gitea's database.

    The row format is defined in Gitea's source, in models/auth/access_token.go.

    Gitea's CLI only generates random tokens, but Pulumi.rehearsal.yaml needs a fixed one.
    """
    hash_ = hashlib.pbkdf2_hmac("sha256", PULL_TOKEN.encode(), b"salt", 10_000, 50).hex()
    row = (1, "nodes", hash_, "salt", PULL_TOKEN[-8:], "read:package", 1, 1)
    with contextlib.closing(sqlite3.connect(file)) as database:
        database.execute(
            "INSERT INTO access_token (uid, name, token_hash, token_salt, "
            "token_last_eight, scope, created_unix, updated_unix) VALUES (?,?,?,?,?,?,?,?)",
            row,
        )
        database.commit()
