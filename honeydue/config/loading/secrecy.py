"""Decides whether a setting's value may be printed (invariant 35 in tests/invariants.md)."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Literal, get_args, get_origin

from pydantic import BaseModel

from honeydue.config.changes import Config, short_name
from honeydue.config.loading.messages import is_secret, sections_in
from honeydue.config.loading.parsing import leaves, leaves_of_file
from honeydue.config.models.base import names_in
from honeydue.config.models.services import Middleware
from honeydue.config.models.settings import Settings

Names = tuple[str, ...]
"""A setting's path without `honeydue:` and without list indexes."""
Secrecy = Literal["plain", "secret", "unknown"]


def encrypted_settings(written: Config) -> frozenset[Names]:
    """Return the settings that this stack file encrypts."""
    return frozenset(
        names_in(place) for place, leaf in leaves_of_file(written) if isinstance(leaf, dict)
    )


def secrecy(path: str, values: Sequence[object], encrypted: Collection[Names]) -> Secrecy:
    """Return "plain" only if the schema knows every part of these values, and none is secret."""
    setting = tuple(short_name(path).split("."))
    if any(names[: len(setting)] == setting[: len(names)] for names in encrypted):
        return "secret"
    found = {
        _in_the_schema(names_in(place), Settings)
        for value in values
        for place, _ in leaves(value, setting)
    }
    if "secret" in found:
        return "secret"
    return "unknown" if "unknown" in found else "plain"


def _in_the_schema(names: Sequence[str], section: type[BaseModel]) -> Secrecy:
    if not names or section is Middleware:  # Its keys are Traefik's.
        return "plain"
    name, *rest = names
    field = next((own for own in section.model_fields.values() if own.alias == name), None)
    if not field:
        return "unknown"
    if is_secret(field):
        return "secret"
    kind = field.annotation
    if get_origin(kind) is dict:  # The operator chooses its keys.
        kind, rest = get_args(kind)[1], rest[1:]
    inner = sections_in(kind)
    return _in_the_schema(rest, inner[0]) if inner else "plain"
