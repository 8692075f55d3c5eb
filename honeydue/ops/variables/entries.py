"""Finds every variable, build argument and secret of the application in the stack file."""

from enum import StrEnum
from typing import Any, Final, NamedTuple

from honeydue.config.changes import ENVIRONMENT, SECRETS, SERVICES, Config, value
from honeydue.config.loading.secrecy import classify_secrecy, encrypted_settings
from honeydue.config.models import own_secrets
from honeydue.config.models.base import as_text
from honeydue.errors import OpsError

SHARED: Final = ""
"""The `service` of an entry that belongs to no service."""


class ValueKind(StrEnum):
    VARIABLE = "variable"
    SECRET = "secret"
    BUILD_ARGUMENT = "build argument"
    PRE_DEPLOY = "preDeploy variable"


_SECTIONS_OF_A_SERVICE: Final = {
    ValueKind.VARIABLE: "environment",
    ValueKind.BUILD_ARGUMENT: "build.args",
    ValueKind.PRE_DEPLOY: "preDeploy.environment",
}


class NamedValue(NamedTuple):
    """One named value. The stack file may already have it, or an edit may be about to add it."""

    service: str
    name: str
    kind: ValueKind

    @property
    def path(self) -> str:
        """The setting, such as `honeydue:secrets.web-DSN`."""
        if self.kind is ValueKind.SECRET and self.service:
            return f"{SECRETS}.{self.service}-{self.name}"
        return f"{_section_of(self.service, self.kind)}.{self.name}"

    def __str__(self) -> str:
        if self.service:
            return f"{self.service}'s {self.kind} {self.name}"
        return f"the shared {self.kind} {self.name}"


Entries = dict[NamedValue, Any]
"""Each entry with its value in the stack file, in which a secret is encrypted."""


def read_entries(written: Config) -> Entries:
    """Return the shared entries, and then each service's, in the order of their names.

    They include the secrets of a service that has been removed. Raises OpsError if a section is
    not a mapping.
    """
    entries: Entries = {}
    for key, given in _read_section(written, SECRETS).items():
        owner, name = own_secrets.owner_of(key), own_secrets.name_of(key)
        entries[NamedValue(owner, name, ValueKind.SECRET)] = given
    for name, given in _read_section(written, ENVIRONMENT).items():
        entries[NamedValue(SHARED, name, ValueKind.VARIABLE)] = given
    for service in _read_section(written, SERVICES):
        for kind in _SECTIONS_OF_A_SERVICE:
            for name, given in _read_section(written, _section_of(service, kind)).items():
                entries[NamedValue(service, name, kind)] = given
    return {entry: entries[entry] for entry in sorted(entries)}


def printable_values(entries: Entries, written: Config) -> dict[NamedValue, object]:
    """Return the values that are neither secrets, nor look like one."""
    encrypted = encrypted_settings(written)
    values = {}
    for entry, given in entries.items():
        if entry.kind is ValueKind.SECRET:  # even if it is in plaintext by mistake
            continue
        if classify_secrecy(entry.path, [given], encrypted) == "plain":
            values[entry] = as_text(given)
    return values


def _section_of(service: str, kind: ValueKind) -> str:
    if kind is ValueKind.SECRET:
        return SECRETS
    return f"{SERVICES}.{service}.{_SECTIONS_OF_A_SERVICE[kind]}" if service else ENVIRONMENT


def _read_section(written: Config, path: str) -> dict[str, Any]:
    """Return a mapping without its null values, which Pulumi ignores.

    Anything else, such as Compose's list of `NAME=VALUE`, raises OpsError, because an edit would
    replace all of it.
    """
    section = value(written, path) or {}
    if not isinstance(section, dict):
        fix = "in the stack file, write each of its entries as a line `NAME: VALUE`"
        raise OpsError(f"{path} is not a mapping", fix)
    return {name: given for name, given in section.items() if given is not None}
