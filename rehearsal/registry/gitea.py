"""The registry: a real Gitea on loopback, with one user whose password stands in
Pulumi.rehearsal.yaml.

    gitea/            its work folder: database, packages
    gitea/app.ini     written anew at each start

It asks everyone to sign in, also for public packages: otherwise a wrong pull secret would go
unnoticed. It sends nothing to anyone: no mail, no check for updates, no avatars from elsewhere.
"""

import contextlib
import hashlib
import os
import shutil
import sqlite3
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

from rehearsal.cluster.processes import Supervised, answers, listens
from rehearsal.home import RehearsalError
from rehearsal.tools import programs

USER: Final = "admin"
PASSWORD: Final = "rehearsal-registry"
PULL_TOKEN: Final = "0123456789abcdef0123456789abcdef01234567"
"""Of the same user, with read:package alone."""
START_SECONDS: Final = 180.0
"""Its first start makes a hundred tables, each with an fsync."""


class Gitea:
    """One Gitea of one home, on 127.0.0.1:<port>."""

    def __init__(self, folder: Path, port: int, log: Path) -> None:
        """`port`: images name it, so a home keeps it; another one at the next start is fine for
        Gitea itself."""
        self.server = f"127.0.0.1:{port}"
        self._folder = folder
        self._port = port
        self._log = log
        self._configuration = folder / "app.ini"
        self._made = folder / "made"
        self._process: Supervised | None = None

    def start(self, asked_to_stop: Callable[[], bool] = lambda: False) -> None:
        """Returns when it answers. Raises RehearsalError, also when it is asked to stop before."""
        if listens(self._port):
            raise RehearsalError(
                f"port {self._port} on 127.0.0.1, the registry's, is taken\n"
                f"  fix: end what listens there (`ss -ltnp 'sport = :{self._port}'` names it)"
            )
        self._folder.mkdir(parents=True, exist_ok=True)
        self._configuration.write_text(self._ini())
        if not self._made.exists():
            self._make_user()
        self._make_pull_token()
        self._process = Supervised(
            "gitea",
            [*self._command, "web"],
            log=self._log,
            environment=self._environment,
        ).start()
        wait_for(self._is_healthy, "Gitea", self._process, self._log, asked_to_stop)

    def stop(self) -> None:
        if self._process:
            self._process.stop()
            self._process = None

    def _is_healthy(self) -> bool:
        return answers("127.0.0.1", self._port, "/api/healthz")

    def _make_user(self) -> None:
        # A run that was killed in the middle may have left half of it.
        shutil.rmtree(self._folder / "data", ignore_errors=True)
        self._say("migrate")
        who = ["--username", USER, "--password", PASSWORD, "--email", f"{USER}@honeydue.test"]
        self._say("admin", "user", "create", "--admin", "--must-change-password=false", *who)
        self._made.touch()

    def _make_pull_token(self) -> None:
        """Gitea's own command would make one up, and Pulumi.rehearsal.yaml has to know it
        (models/auth/access_token.go)."""
        hash_ = hashlib.pbkdf2_hmac("sha256", PULL_TOKEN.encode(), b"salt", 10_000, 50).hex()
        row = (1, "nodes", hash_, "salt", PULL_TOKEN[-8:], "read:package", 1, 1)
        with contextlib.closing(sqlite3.connect(self._folder / "data" / "gitea.db")) as database:
            database.execute(
                "INSERT OR IGNORE INTO access_token (uid, name, token_hash, token_salt, "
                "token_last_eight, scope, created_unix, updated_unix) VALUES (?,?,?,?,?,?,?,?)",
                row,
            )
            database.commit()

    def _say(self, *arguments: str) -> None:
        """One command of Gitea's own CLI. Raises RehearsalError without repeating it."""
        answer = subprocess.run(
            [*self._command, *arguments],
            env=self._environment,
            cwd=self._folder,
            capture_output=True,
            text=True,
            check=False,
        )
        if answer.returncode:
            last = (answer.stderr.strip() or answer.stdout.strip()).splitlines()[-1:]
            raise RehearsalError(
                f"`gitea {' '.join(arguments[:3])}` failed: {' '.join(last)[:300]}\n"
                f"  fix: python -m rehearsal reset, or delete {self._folder}"
            )

    # --- its surroundings ---

    @property
    def _command(self) -> list[str]:
        return [str(programs.GITEA.path), "--config", str(self._configuration)]

    @property
    def _environment(self) -> dict[str, str]:
        """Nothing of ours: Gitea reads variables, and git reads the operator's configuration."""
        return {
            "HOME": str(self._folder),
            "PATH": os.environ.get("PATH", os.defpath),
            "USER": os.environ.get("USER", "root"),
        }

    def _ini(self) -> str:
        return f"""\
WORK_PATH = {self._folder}
RUN_MODE = prod
# Only BuildKit needs root; Gitea beside it opens no port but this one on loopback.
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = {str(os.geteuid() == 0).lower()}

[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {self._port}
ROOT_URL = http://{self.server}/
STATIC_ROOT_PATH = {programs.GITEA_FILES.folder}
DISABLE_SSH = true
OFFLINE_MODE = true

[database]
DB_TYPE = sqlite3
PATH = {self._folder}/data/gitea.db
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


def wait_for(
    ready: Callable[[], bool],
    name: str,
    process: Supervised,
    log: Path,
    asked_to_stop: Callable[[], bool],
) -> None:
    """Raises RehearsalError when it ends, or is asked to, before it is ready."""
    limit = time.monotonic() + START_SECONDS
    while not ready():
        if asked_to_stop() or process.reason() or time.monotonic() > limit:
            process.stop()
            raise RehearsalError(
                f"{name} does not answer: {process.reason() or 'it was not ready in time'}\n"
                f"  fix: see {log}, then run again"
            )
        time.sleep(0.05)
