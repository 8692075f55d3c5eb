"""A fake of the Hetzner Cloud API, which can also simulate failures such as a lost server.

It implements enough for hcloud-go, the Python client and the Pulumi provider.

    cloud = FakeHetzner(store=Path("hetzner.json"), token=None, datacenter=..., block=90)
    listener = Listener(cloud.wsgi_app); listener.start()
    cloud.resume()                        # after a restart: the servers that were on are on again
    HCLOUD_ENDPOINT = listener.url + "/v1"

Where it differs from the vendor on purpose:
* public IPv4 addresses are loopback addresses (127.<block>.0.0/16), IPv6 documentation addresses;
* a change takes effect immediately, and only its action takes time (the vendor makes it during
  the action); so a deleted server's addresses are free at once;
* unused features (volumes, load balancers, floating IPs, DNS, snapshots, routes)
  are not implemented and return an error.

Control endpoints, in addition to those in rehearsal.clouds.http:

    DELETE /_rehearsal/servers/<id or name>  delete a server, even if it is protected
    PUT    /_rehearsal/servers/<id>/rebuild-fails    accept the next rebuild, then fail it
    PUT    /_rehearsal/refuse-order/<name>/early     reject the next order of that server
    PUT    /_rehearsal/refuse-order/<name>/late      accept it, fail its action, drop the server
    PUT    /_rehearsal/sold-out/<type>/<location>    either may be `all`
    DELETE /_rehearsal/sold-out                      everything is in stock again
"""

from pathlib import Path

from rehearsal.clouds import k3s
from rehearsal.clouds.hetzner import addresses, dialect, firewalls, networks, servers
from rehearsal.clouds.hetzner.cloud import Cloud, empty
from rehearsal.clouds.http import RestApi, Store
from rehearsal.clouds.machines import Datacenter


class FakeHetzner:
    """A fake Hetzner Cloud API for one project.

    Public IPv4 addresses come from 127.<block>.0.0/16. If `token` is None, any API token is
    accepted. Each action (Hetzner's asynchronous operation) reports the status "running" for
    `action_seconds`.
    """

    def __init__(
        self,
        store: Path,
        token: str | None,
        datacenter: Datacenter,
        block: int,
        *,
        action_seconds: float = 0.5,
    ) -> None:
        self.app = RestApi(
            "Hetzner Cloud",
            store=Store(store, initial=empty),
            dialect=dialect,
            root="/v1",
            token=token,
        )
        self.wsgi_app = self.app.wsgi_app
        k3s.declare(self.app)
        self._cloud = Cloud(self.app, datacenter, block, action_seconds)
        for part in (servers, networks, firewalls, addresses):
            part.declare(self._cloud)

    def resume(self) -> None:
        """Power on every fake server that was running when this fake API was last shut down."""
        state = self.app.store.snapshot()
        for server in state["servers"].values():
            if server["power"] == "on":
                self._cloud.datacenter.start(self._cloud.machine(state, server))
