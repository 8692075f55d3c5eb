"""What the rest of the rehearsal uses, if this optional package exists."""

from __future__ import annotations

from rehearsal import serve
from rehearsal.clouds.hetzner import FakeHetzner
from rehearsal.clouds.http import Call, Reply
from rehearsal.database import Postgres
from rehearsal.home import Home
from rehearsal.moving import OLD_DATABASE, OldProduction, next_steps, processes
from rehearsal.terminal import waiting
from rehearsal.tools.cache import make

__all__ = ["OldProduction", "declare", "start"]


def start(home: Home) -> str:
    """Start the old cluster in a running rehearsal, and return the operator's next steps."""
    with waiting("Building the sample application (first run only)"):
        make(*processes.BINARIES.values())
    response = serve.control(serve.place(home).hcloud, "POST", "/old", serve.START_SECONDS * 5)
    return next_steps(response["kubeconfig"])


def declare(hetzner: FakeHetzner, old: OldProduction, server: Postgres) -> None:
    """Add the endpoints that start and stop the old cluster to the daemon."""

    @hetzner.app.operator("POST", "/old")
    def _start(call: Call) -> Reply:
        server.create_database(OLD_DATABASE)
        old.start()
        call.after(old.wait)
        return Reply({"kubeconfig": str(old.kubeconfig)})

    @hetzner.app.operator("DELETE", "/old")
    def _switch_off(_: Call) -> Reply:
        old.switch_off()
        return Reply({})
