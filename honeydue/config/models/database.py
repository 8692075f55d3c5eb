"""The `honeydue:database` settings: the external PostgreSQL database and its backups."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Annotated, Final, Literal
from urllib.parse import quote

import certifi
from pydantic import AfterValidator, Field, SecretStr

from honeydue.config.models import validators
from honeydue.config.models.base import MAY_BE_OFF, Boolean, Integer, Secret, Section, secret, text

PARTS: Final = ("host", "port", "name", "user", "password", "sslMode")
FORM: Final = rf"{'|'.join(PARTS)}|url|[a-z][a-z0-9+]*://(\?\S*)?"
"""Matches the values allowed in a service's `database` map, which fills environment variables.

A value is the name of a connection parameter, `url`, or a template such as `ecto://?pool_size=5`,
which selects the connection URL with a custom scheme and query.
"""
CA_PATH: Final = "/etc/postgresql/ca.pem"  # in the pods

Connection = Mapping[str, str]
"""Database connection parameters by name (see PARTS). The password is in plaintext."""
HostAndPort = Annotated[str, AfterValidator(validators.host_and_port)]
CaCertificates = Annotated[str, AfterValidator(validators.ca_certificates)]
S3Region = Annotated[str, text(r"[a-z][a-z0-9-]*", "an S3 region in lower case")]
BackupPassword = Annotated[SecretStr, secret(validators.random_secret)]
Name = Annotated[str, AfterValidator(validators.filled_in)]


class DatabaseBackups(Section):
    """The bucket where restic keeps the backups of the database."""

    endpoint: HostAndPort
    """S3 endpoint as `host` or `host:port`, such as `s3.us-west-004.backblazeb2.com`."""
    region: S3Region
    """S3 region of the bucket, such as `us-west-004`."""
    access_key: Secret
    """S3 access key ID."""
    secret_key: Secret
    """S3 secret access key."""
    bucket: Annotated[str, AfterValidator(validators.bucket)]
    """Name of the bucket that stores the backups."""
    password: BackupPassword = Field(examples=["openssl rand -base64 48 |"])
    """Password that restic encrypts the backups with: at least 32 random characters."""
    session_pooler: Boolean = False
    """Confirms that the connection pooler gives each client its own session, so that backups can
    run through it."""
    lock_seconds: Integer = Field(default=5, ge=0)
    """Seconds that a statement may wait for a table lock held by a backup. After that, the backup
    is aborted."""


class DatabaseSettings(Section):
    """The settings for the database connection and its backups.

    A stack that runs the honeyDue application (`honeydue:preset`) takes the connection parameters
    from that application's variables instead, such as DB_HOST.
    """

    host: Annotated[str, AfterValidator(validators.host_or_public_address)] | None = None
    """Hostname or public IPv4 address of the PostgreSQL server or its connection pooler."""
    port: Integer = Field(default=5432, ge=1, le=65535)
    """TCP port of `host`."""
    name: Name | None = None
    """Name of the database."""
    user: Name | None = None
    """PostgreSQL user that the services and the backups connect as."""
    password: Secret | None = None
    """Password of `user`."""
    ssl_mode: Literal["disable", "require", "verify-ca", "verify-full"] = "verify-full"
    """TLS mode of the connection, as in libpq's `sslmode`."""
    direct_host: HostAndPort | None = None
    """Address of the server itself (`host` or `host:port`) if `host` is a connection pooler.
    Backups, restores, migrations and `ops database psql` connect to it."""
    ca: CaCertificates | None = Field(default=None, examples=["< ca.pem"])
    """CA certificates, in PEM format, that verify the server. Default: the public root CAs."""
    max_connections: Integer = Field(default=100, ge=20, le=100_000)
    """The server's connection limit (`SHOW max_connections`). The preset uses it to size each pod's
    connection pool."""
    backups: Annotated[DatabaseBackups | None, MAY_BE_OFF] = None
    """The S3 bucket for database backups. Set it to `false` to disable backups without a
    warning."""

    @property
    def connection(self) -> Connection:
        password = self.password.get_secret_value() if self.password else None
        values = (self.host, self.port, self.name, self.user, password, self.ssl_mode)
        return {part: str(value) for part, value in zip(PARTS, values, strict=True) if value}

    def ca_bundle(self, connection: Connection) -> str | None:
        """Return the PEM CA certificates that verify the database server, or None if unneeded.

        The default is the public root CAs, because libpq and asyncpg do not load any by themselves.
        """
        if self.ca or not connection.get("sslMode", "").startswith("verify"):
            return self.ca
        rehearsed = os.environ.get("HONEYDUE_EDGE", "").partition(",")[2]
        if rehearsed:
            return _public_cas() + Path(rehearsed).read_text()
        return _public_cas()

    def connection_value(self, form: str, connection: Connection) -> str:
        """Return one database connection parameter, or the whole connection URL.

        `form` is a parameter name such as `host`, the word `url`, or a custom URL scheme with an
        optional query, such as `ecto://?pool_size=5`.
        """
        if form in PARTS:
            return connection[form]
        scheme, _, query = ("postgresql://" if form == "url" else form).partition("://")
        options = [option for option in query.removeprefix("?").split("&") if option]
        if not any(option.startswith("ssl") for option in options):
            options.append(f"sslmode={connection['sslMode']}")
            if self.ca_bundle(connection):
                options.append(f"sslrootcert={CA_PATH}")
        escaped = {part: quote(value, safe="") for part, value in connection.items()}
        address = "{user}:{password}@{host}:{port}/{name}".format_map(escaped)
        return f"{scheme}://{address}?{'&'.join(options)}"


@cache
def _public_cas() -> str:
    """Return Mozilla's root certificates, without comments."""
    return re.sub(r"(?m)^(#.*)?\n", "", certifi.contents())
