"""Git repositories: the folder of a `FakeProduction`, or one of its own."""

from __future__ import annotations

import subprocess
from pathlib import Path

from tests.support.fake_production import FakeProduction


def git(prod: FakeProduction, *words: str) -> str:
    command = ["git", "-C", str(prod.folder), "-c", "user.name=a", "-c", "user.email=a@b.c"]
    return subprocess.check_output([*command, *words], text=True).strip()


def commit(prod: FakeProduction, message: str) -> str:
    git(prod, "init", "--quiet")
    git(prod, "commit", "--allow-empty", "--no-gpg-sign", "--message", message)
    return git(prod, "rev-parse", "--short=7", "HEAD")


class Repository:
    """An application's checkout, on the branch main."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        folder.mkdir()
        self.git("init", "--initial-branch=main")
        with (folder / ".git/config").open("a") as config:
            config.write("[user]\nname = a\nemail = a@b.c\n[commit]\ngpgSign = false\n")

    def git(self, *words: str) -> str:
        return subprocess.check_output(["git", *words], cwd=self.folder, text=True).strip()

    @property
    def head(self) -> str:
        return self.git("rev-parse", "--short=7", "HEAD")

    def commit(self, subject: str, *options: str, **files: str) -> str:
        for name, text in files.items():
            (self.folder / name).parent.mkdir(exist_ok=True)
            (self.folder / name).write_text(text)
        self.git("add", "--all")
        self.git("commit", "--allow-empty", "--message", subject, *options)
        return self.head
