"""A Pulumi stack. Everything in ops that needs Pulumi begins here.

stack = Stack.open()        # --stack, PULUMI_STACK, the selected one, or prod
stack.settings.services        # Pulumi.<stack>.yaml
stack.backend.state()       # the state, the history and Pulumi's lock
stack.engine.preview()      # the runs
"""

from __future__ import annotations

import copy
import json
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import cache
from pathlib import Path
from typing import Any, Final

from honeydue import commands
from honeydue.clients.cluster import Cluster
from honeydue.clients.state import ROOT
from honeydue.config.parsing import read_services
from honeydue.config.services import Services
from honeydue.errors import OpsError
from honeydue.release.history import History
from honeydue.release.store import read_history
from ops.pulumi.backend import Backend
from ops.pulumi.cli import Cli, selected_stack
from ops.pulumi.engine import Engine, variables
from ops.pulumi.settings import StackSettings

PROJECT: Final = Path(__file__).resolve().parents[2]  # the folder of Pulumi.yaml
_connect: Final = cache(Cluster)  # a client remembers which manager answers


class Stack:
    """It keeps what it has read until `forget`. Methods raise OpsError."""

    def __init__(self, name: str, folder: Path, *, named: bool = False) -> None:
        self.name = name
        self.named = named
        """The operator has typed its name."""
        self.folder = folder
        self.changes: list[str] = []
        """What this command has changed in production. Its drafts share the list."""
        cli = Cli(name, folder)
        self.settings = StackSettings(cli)
        self.backend = Backend(cli)
        self.engine = Engine(cli, self.backend, self.settings.file, self.changes)

    @staticmethod
    def open(name: str | None = None, folder: Path | None = None) -> Stack:
        folder = folder or PROJECT
        return Stack(
            name or os.environ.get("PULUMI_STACK") or selected_stack(folder),
            folder,
            named=bool(name),
        )

    def in_advice(self) -> AbstractContextManager[None]:
        """Make the commands in advice refer to this stack and its directory."""
        directory = "" if Path.cwd() == self.folder else str(self.folder)
        name = self.name if self.named else ""
        return variables(**{commands.STACK: name, commands.DIRECTORY: directory})

    def outputs(self) -> dict[str, Any]:
        """Return the program's exports, with secrets in clear. Empty before the first `up`."""
        roots = [entry for entry in self.backend.state()["resources"] if entry["type"] == ROOT]
        return roots[0].get("outputs") or {} if roots else {}

    def releases(self) -> History:
        return read_history(self.backend.state()["resources"])

    def services_of(self, history: History) -> Services:
        """Return the table of the last release, or else that of the settings."""
        return read_services(self.name, history.config or self.settings.written())[0]

    def connect(self) -> Cluster:
        """Return the client of its cluster, with the program's own certificate."""
        if "adminKubeconfig" not in self.outputs():
            raise OpsError(f"the state of {self.name} has no cluster", "ops status")
        return _connect(self.outputs()["adminKubeconfig"])

    def is_reachable(self) -> bool:
        """Return True if one of the cluster's API servers responds."""
        has_cluster = "adminKubeconfig" in self.outputs()
        return has_cluster and self.connect().try_request("GET", "/version").ok

    @contextmanager
    def draft(self, *, empty: bool = False) -> Iterator[Stack]:
        """Yield the same stack with a copy of its settings file.

        So a run that fails or is killed leaves the operator's own file as it was. An `empty` copy
        says only how secrets are encrypted.
        """
        with tempfile.TemporaryDirectory(prefix="honeydue-settings-") as folder:
            file = Path(folder, self.settings.file.name)
            if empty:
                file.write_text(json.dumps(_encryption(self.backend.state()["secrets_providers"])))
            else:
                shutil.copy(self.settings.file, file)
            draft = copy.copy(self)
            draft.settings = copy.copy(self.settings)
            draft.engine = copy.copy(self.engine)
            draft.settings.file = file
            draft.engine.settings_file = file
            yield draft

    def forget(self) -> None:
        """Read the settings and the state again when they are needed: they may have changed."""
        self.settings.forget()
        self.backend.forget()


def _encryption(provider: dict[str, Any]) -> dict[str, str]:
    """Return the head of a settings file for the secrets provider that the state names."""
    if provider["type"] == "cloud":
        state = provider["state"]
        return {"secretsprovider": state["url"], "encryptedkey": state["encryptedkey"]}
    return {"encryptionsalt": provider["state"]["salt"]} if provider["type"] == "passphrase" else {}
