"""What Pulumi's backend has of a stack: its state, its history and its lock.

It works with a folder, a bucket and Pulumi Cloud, and reads no backend's files.
"""

from __future__ import annotations

import json
import re
from typing import Any

from pulumi import automation

from honeydue.clients.state import parse
from honeydue.clients.waiting import waiting_for
from honeydue.errors import OpsError
from ops.pulumi.cli import Cli
from ops.pulumi.failures import LockedError, explained

Update = automation.UpdateSummary  # version, kind, result, start_time, message, config


class Exported(dict[str, Any]):
    """The state's deployment, to be edited. `text`: what Pulumi had when it was exported."""

    def __init__(self, text: str) -> None:
        # A run can be killed before there is any.
        super().__init__({"resources": []} | (json.loads(text)["deployment"] or {}))
        self.text = text


class Backend:
    """It keeps the state that it has read until `forget`, because each read takes a second."""

    def __init__(self, cli: Cli) -> None:
        self._cli = cli
        self._state: dict[str, Any] | None = None

    def url(self) -> str:
        return self._cli.backend_url()

    @waiting_for("pulumi")
    def history(self, limit: int) -> list[Update]:
        """Return past updates, newest first."""
        with explained(self._cli.stack):
            return self._cli.api.history(page_size=limit, show_secrets=False)

    def state(self) -> dict[str, Any]:
        """Return the state's deployment with its secrets in clear. `export` is for edits."""
        if self._state is None:
            self._state = parse(self._cli.run("stack", "export", "--show-secrets"))
        return self._state

    def forget(self) -> None:
        """Read the state again when it is needed next."""
        self._state = None

    def export(self) -> Exported:
        """Return the deployment (`resources`, `pending_operations`) with its secrets encrypted."""
        # Not by the Automation API, which exports and imports every secret in clear.
        return Exported(self._cli.run("stack", "export"))

    def replace_state(self, edited: Exported) -> None:
        """Import an edited export. Pulumi clears the list of pending operations."""
        self.require_no_lock()
        if self.export().text != edited.text:
            what = f"the state of the stack {self._cli.stack} has changed since it was read"
            raise OpsError(f"{what}, and stays", "run the same again")
        self.forget()
        self._cli.run("stack", "import", stdin=json.dumps({"version": 3, "deployment": edited}))

    def create_stack(self) -> None:
        """Create the stack, unless the backend has it.

        Pulumi Cloud would encrypt with a key of its own, which the passphrase does not open.
        """
        try:
            self._cli.run("stack", "init", "--no-select", "--secrets-provider", "passphrase")
        except OpsError as error:
            if "already exists" not in error.what:
                raise

    def require_no_lock(self) -> None:
        """Raise LockedError while a run of Pulumi holds the lock. A killed run can leave it."""
        self.create_stack()  # In a folder or a bucket, this takes the lock before it looks.
        # Pulumi Cloud says it here.
        if update := re.search(r"Started: (.+)\n\s*Requested By: (.+)", self._cli.run("stack")):
            raise LockedError(self._cli.stack, [(update[2], update[1])])

    def locked(self) -> LockedError | None:
        try:
            self.require_no_lock()
        except LockedError as locked:
            return locked
        return None

    @waiting_for("pulumi")
    def unlock(self) -> None:
        """Remove the lock of a run that was killed, as `pulumi cancel` does."""
        with explained(self._cli.stack):
            self._cli.api.cancel()
