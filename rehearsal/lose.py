"""Losing things without Pulumi's knowledge, so that the rebuild is something one has done before.

What to do after each is in docs/rebuild.md.
"""

import shutil

from rehearsal.home import Home, RehearsalError
from rehearsal.serve import ask, place, serving


def lose(home: Home, what: str, name: str | None = None) -> str:
    """Does it, and says in one line what is lost and where to read on."""
    if what == "old":
        if not (home.root / "old").exists():
            raise RehearsalError("there is no old production\n  fix: python -m rehearsal old")
        ask(place(home).hcloud, "DELETE", "/old")
        return "the old production is switched off. `python -m rehearsal old` switches it on"
    if what == "location":
        lost = lose_location(home, name or "nbg1")
    else:
        lost = [] if what == "state" else lose_servers(home, name)
    if what in ("state", "everything"):
        shutil.rmtree(home.state / ".pulumi", ignore_errors=True)
        lost.append(str(home.state))
    names = ", ".join(lost) or "nothing"
    return f"lost, without Pulumi's knowledge: {names}. Next: ops rebuild"


def lose_location(home: Home, location: str) -> list[str]:
    """Delete the location's servers, and make new ones unavailable there."""
    hetzner = place(home).hcloud
    ask(hetzner, "PUT", f"/sold-out/all/{location}")
    servers = ask(hetzner, "GET", "/state")["servers"].values()
    names = [server["name"] for server in servers if server["location"]["name"] == location]
    return [lost for name in names for lost in lose_servers(home, name)]


def lose_servers(home: Home, name: str | None) -> list[str]:
    """One by its name, or all of them."""
    if not serving(home):
        raise RehearsalError("no rehearsal runs here\n  fix: make rehearse")
    hetzner = place(home).hcloud
    servers = sorted(server["name"] for server in ask(hetzner, "GET", "/state")["servers"].values())
    if name and name not in servers:
        raise RehearsalError(
            f"no server is called {name!r} ({', '.join(servers) or 'there is none'})"
        )
    lost = [name] if name else servers
    for server in lost:
        ask(hetzner, "DELETE", f"/servers/{server}")
    return lost
