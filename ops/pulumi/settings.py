"""Single settings of a stack, with their types."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from pydantic import ValidationError

from honeydue.clients.cloudflare import Cloudflare
from honeydue.clients.hetzner import Hetzner
from honeydue.clients.registry import Credentials
from honeydue.config import versions
from honeydue.config.changes import value
from honeydue.config.database import DatabaseBackups
from honeydue.config.settings import ClusterSettings, Move, RedisSettings
from honeydue.k3s.releases import K3s
from ops.pulumi.changes import K3S, READING_TOKEN, WRITING_TOKEN, database_setting
from ops.pulumi.stack import Stack


class PartialSettings:
    """`Stack.settings()` refuses when any setting is wrong or missing. `init`, `status` and a
    rollback must work all the same, so they read only what they need, from here.

    Only a secret needs the passphrase and the backend. A missing text is "".
    """

    def __init__(self, stack: Stack) -> None:
        self._stack = stack

    # Hetzner

    @property
    def hcloud_token(self) -> str:
        return self._secret("honeydue:hcloudToken")

    def hetzner(self, *, optional: bool = False) -> Hetzner:
        """`optional`: it asks once, and waits briefly."""
        return Hetzner(self.hcloud_token, optional=optional)

    @property
    def location(self) -> str:
        default = ClusterSettings.model_fields["location"].default
        return str(self._plain("honeydue:cluster.location") or default)

    @property
    def protect(self) -> bool:
        return str(self._plain("honeydue:protect")).lower() != "false"

    @property
    def k3s(self) -> K3s:
        return K3s.read(self._plain(K3S) or versions.K3S)

    # Cloudflare

    @property
    def cloudflare_token(self) -> str:
        return self._secret("honeydue:cloudflareToken")

    def cloudflare(self, *, optional: bool = False) -> Cloudflare:
        """The client of the zone. `optional`: it asks once, and waits briefly."""
        return Cloudflare(self.cloudflare_token, self.zone_id, optional=optional)

    @property
    def zone(self) -> str:
        return self._plain("honeydue:dns.zone") or ""

    @property
    def zone_id(self) -> str:
        return self._plain("honeydue:dns.zoneId") or ""

    @property
    def origin_has_tls(self) -> bool:
        """True when Cloudflare connects to port 443 of the nodes."""
        return bool(self._plain("honeydue:dns.ssl") != "flexible")

    # The registry

    def registry(self, *, write: bool = False) -> Credentials | None:
        """With the token that reads, or the one that writes. None without a registry."""
        if not (auth := self._plain("docker:registryAuth[0]")):
            return None
        token = self._secret(WRITING_TOKEN if write else READING_TOKEN)
        return Credentials(auth.get("address"), auth.get("username"), token)

    @property
    def registry_namespace(self) -> str:
        return self._plain("honeydue:registry.namespace") or ""

    # The application

    @property
    def app_path(self) -> str:
        return self._plain("honeydue:app.path") or ""

    @property
    def database_host(self) -> str:
        return self._plain(database_setting(self._stack.config(), "host")) or ""

    @property
    def has_backups(self) -> bool:
        return bool(self._plain("honeydue:database.backups"))

    @property
    def backups(self) -> DatabaseBackups | None:
        section = value(self._stack.config(secrets=True), "honeydue:database.backups")
        return DatabaseBackups.model_validate(section) if section else None

    @property
    def redis(self) -> RedisSettings:
        """The defaults when the section is wrong. Every preview reports that."""
        with suppress(ValidationError):
            return RedisSettings.model_validate(self._plain("honeydue:redis") or {})
        return RedisSettings()

    @property
    def move(self) -> Move | None:
        """None without an old cluster, and when the section is wrong."""
        with suppress(ValidationError):
            return Move.model_validate(self._plain("honeydue:move"))
        return None

    def _plain(self, path: str) -> Any:
        return value(self._stack.config(), path)

    def _secret(self, path: str) -> str:
        return value(self._stack.config(secrets=True), path) or ""
