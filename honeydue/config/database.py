"""honeydue:database: the external PostgreSQL, its backups, and the forms in which a row gets it."""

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

from honeydue.config import validators
from honeydue.config.base import MAY_BE_OFF, Secret, Section, WholeNumber, YesOrNo, secret, text

PARTS: Final = ("host", "port", "name", "user", "password", "sslMode")
FORM: Final = rf"{'|'.join(PARTS)}|url|[a-z][a-z0-9+]*://(\?\S*)?"
"""What a row may ask for. `ecto://?pool_size=5` is the URL with another scheme and query."""
CA_PATH: Final = "/etc/postgresql/ca.pem"  # in the pods

Connection = Mapping[str, str]
"""Each of PARTS → its value, the password in clear. One that is not set is missing."""
HostAndPort = Annotated[str, AfterValidator(validators.host_and_port)]
Authorities = Annotated[str, AfterValidator(validators.authorities)]
S3Region = Annotated[str, text(r"[a-z][a-z0-9-]*", "an S3 region in lower case")]
BackupPassword = Annotated[SecretStr, secret(validators.random_secret)]
Name = Annotated[str, AfterValidator(validators.filled_in)]


class DatabaseBackups(Section):
    """The bucket where restic keeps the backups of the database."""

    endpoint: HostAndPort  # s3.us-west-004.backblazeb2.com
    region: S3Region
    access_key: Secret = Field(description="the id of a new key, at the bucket's vendor")
    secret_key: Secret = Field(description="that key")
    bucket: Annotated[str, AfterValidator(validators.bucket)]
    password: BackupPassword = Field(
        examples=["openssl rand -base64 48 |"],
        description="a random one. Take a new bucket with it: the old backups keep the old one",
    )
    session_pooler: YesOrNo = False  # The pooler gives each client its own session.
    # How long a statement that needs a table for itself waits for a dump. Then the dump gives way.
    lock_seconds: WholeNumber = Field(default=5, ge=0)


class DatabaseSettings(Section):
    """With the preset, honeyDue's own variables say the first six."""

    host: Annotated[str, AfterValidator(validators.host_or_public_address)] | None = None
    port: WholeNumber = Field(default=5432, ge=1, le=65535)
    name: Name | None = None
    user: Name | None = None
    password: Secret | None = Field(default=None, description="a new one, at the database's vendor")
    ssl_mode: Literal["disable", "require", "verify-ca", "verify-full"] = "verify-full"
    # The server itself (host or host:port) when `host` is a pooler. Backups, restores and
    # migrations connect to it.
    direct_host: HostAndPort | None = None
    # None: a CA that everybody trusts has signed its certificate.
    ca: Authorities | None = Field(default=None, examples=["< ca.pem"])
    max_connections: WholeNumber = Field(default=100, ge=20, le=100_000)  # SHOW max_connections
    backups: Annotated[DatabaseBackups | None, MAY_BE_OFF] = None

    @property
    def connection(self) -> Connection:
        password = self.password.get_secret_value() if self.password else None
        values = (self.host, self.port, self.name, self.user, password, self.ssl_mode)
        return {part: str(value) for part, value in zip(PARTS, values, strict=True) if value}

    def ca_bundle(self, connection: Connection) -> str | None:
        """Return the CAs that verify the server, as PEM. libpq and asyncpg have no default ones."""
        if self.ca or not connection.get("sslMode", "").startswith("verify"):
            return self.ca
        rehearsed = os.environ.get("HONEYDUE_EDGE", "").partition(",")[2]
        return _public_authorities() + (Path(rehearsed).read_text() if rehearsed else "")

    def in_form(self, form: str, connection: Connection) -> str:
        """Return the value of a row's variable. `form` matches FORM."""
        if form in PARTS:
            return connection[form]
        scheme, _, query = ("postgresql://" if form == "url" else form).partition("://")
        options = [*filter(None, query.removeprefix("?").split("&"))]
        if not any(option.startswith("ssl") for option in options):
            options.append(f"sslmode={connection['sslMode']}")
            options += [f"sslrootcert={CA_PATH}"] if self.ca_bundle(connection) else []
        escaped = {part: quote(value, safe="") for part, value in connection.items()}
        address = "{user}:{password}@{host}:{port}/{name}".format_map(escaped)
        return f"{scheme}://{address}?{'&'.join(options)}"


@cache
def _public_authorities() -> str:
    """Return Mozilla's root certificates, without comments."""
    return re.sub(r"(?m)^(#.*)?\n", "", certifi.contents())
