"""A release: the settings that run together, and the images, pods and routes derived from them."""

from __future__ import annotations

import json
from typing import Any, Final

from pydantic import BaseModel, ConfigDict, Field
from pydantic.alias_generators import to_camel

from honeydue.config import changes, middlewares, services, sides
from honeydue.config.database import Connection
from honeydue.config.hashing import content_hash
from honeydue.config.images import Digests
from honeydue.config.services import REDIS, Service
from honeydue.config.settings import Settings

_NOT_IN_A_POD: Final = {
    *("build", "image", "image_service", "extends", "pre_deploy", "schedule", "smoke_test"),
    *("replicas", "singleton", "hosts", "middlewares", "calls", "egress", "expose", "stage"),
}
_PROTECTIONS: Final = {
    **dict.fromkeys((*middlewares.PASSWORDS, "forwardAuth"), "its password"),
    **dict.fromkeys(("ipAllowList", "ipWhiteList"), "its allow list"),
}


class Stored(BaseModel):
    """Immutable, and in camelCase in the state."""

    model_config = ConfigDict(
        frozen=True, alias_generator=to_camel, populate_by_name=True, hide_input_in_errors=True
    )


class Exposure(Stored):
    """The row that answers a public route, and what stands before it."""

    service_name: str = Field(alias="row")  # its key in existing states
    protections: list[str]


class Release(Stored):
    """Settings that run together, and what follows from them. It holds secrets.

    What follows is stored too, so that old settings need not pass a newer version's validation.
    """

    settings: dict[str, Any] = Field(repr=False)
    commits: dict[str, str]
    """Built row → its commit."""
    digests: Digests
    """As honeydue:images has them."""
    images: dict[str, str]
    """Row → its image: a digest, a foreign name, or the key of one that is not built yet."""
    pods: dict[str, str] = Field(repr=False)
    """Workload → a fingerprint of everything in its pods but the image."""
    routes: dict[str, Exposure]
    """By host and path: `api.myhoneydue.com/`."""
    database: str
    """Its host, port and name. Empty when the settings declare none."""
    egress: dict[str, list[int]]
    """Row → the ports that it may reach outside of the cluster."""
    admin_emails: list[str] = []
    """Whom Access let in. A rollback takes them only when the infrastructure has nobody."""

    @staticmethod
    def of(settings: Settings, known: Digests) -> Release:
        """`known`: the digests of the images that are built."""
        builds = settings.builds
        keys = {row: build.key(row) for row, build in builds.items()}
        built = {row: known.get(key, key) for row, key in keys.items()}
        table = settings.services
        pods = {
            pod.name: _fingerprint(settings, pod) for pod in services.with_pre_deploy_jobs(table)
        }
        if services.has_redis(table):
            pods[REDIS] = settings.redis.model_dump_json()
        return Release(
            settings=sides.release_of(settings.config),
            commits={row: str(build.commit) for row, build in builds.items()},
            digests={key: known[key] for key in keys.values() if key in known},
            images={row.name: row.image or built[row.image_service] for row in table.values()},
            pods=pods,
            routes=_routes(settings),
            admin_emails=[*settings.dns.admin_emails],
            database=_database(settings.connection),
            egress={name: settings.egress_of(row) for name, row in table.items()},
        )

    @property
    def commit(self) -> str:
        """The application's commit. Empty when nothing is built."""
        written = str(self.settings.get(changes.RELEASE))
        own = (commit for commit in self.commits.values() if written.startswith(commit))
        return next(own, "")

    @property
    def hosts(self) -> set[str]:
        return {route.partition("/")[0] for route in self.routes}

    def replaces_pods_of(self, old: Release, name: str) -> bool:
        """Return True if both releases have this workload, with different pods."""
        if name not in self.pods.keys() & old.pods.keys():
            return False
        return (self.pods[name], self.images.get(name)) != (old.pods[name], old.images.get(name))

    def is_like(self, other: Release) -> bool:
        """Compare two releases. How their settings are spelled does not count."""
        if (self.images, self.pods, self.routes) != (other.images, other.pods, other.routes):
            return False
        return not changes.difference(self.settings, other.settings)


def _fingerprint(settings: Settings, pod: Service) -> str:
    is_probed = pod.port or not isinstance(pod.healthcheck, str)
    unused = set() if is_probed else {"healthcheck", "start_seconds"}
    secrets = settings.secret_values_of(pod)
    parts = {
        "fields": pod.model_dump(
            mode="json", exclude=_NOT_IN_A_POD | unused, exclude_defaults=True
        ),
        "variables": settings.variables_of(pod),
        "secrets": {name: secrets.get(name) for name in settings.secrets_of(pod)},
        "authority": settings.database_ca_of(pod),
        "probed host": services.hosts([pod])[:1],
        "registry": settings.image_prefix if pod.build else None,
        "waits for": sorted({*pod.calls} - {pod.name}) if pod.name == pod.service_name else None,
        "is spread": pod.replicas > 1,
    }
    return content_hash({"pod": json.dumps(parts, sort_keys=True)})


def _routes(settings: Settings) -> dict[str, Exposure]:
    """A path behind Access counts as a route of its own."""
    chains = middlewares.chains(settings.services)
    by_address = {route.host + route.path: route for route in chains}
    hosts = settings.dns.admin_hosts if settings.dns.admin_emails else ()
    behind_access = tuple(host if "/" in host else f"{host}/" for host in hosts)
    routes = {}
    for address in (*by_address, *behind_access):
        if route := by_address.get(longest_prefix(address, by_address)):
            kinds = {entry.kind for entry in chains[route]}
            protections = {_PROTECTIONS[kind] for kind in kinds & _PROTECTIONS.keys()}
            if address.startswith(behind_access):
                protections.add("Cloudflare Access")
            routes[address] = Exposure(row=route.service_name, protections=sorted(protections))
    return routes


def longest_prefix(address: str, routes: dict[str, Any]) -> str:
    """Return the route that gets the requests for this host and path, or ""."""
    return max(
        (route for route in routes if services.is_under(address, route)), key=len, default=""
    )


def _database(connection: Connection) -> str:
    is_declared = connection.keys() >= {"host", "name"}
    return "{host}:{port}/{name}".format_map(connection) if is_declared else ""
