"""The rules for `honeydue:environment` and `honeydue:secrets` that hold for every application."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

from honeydue.config import middlewares, services, validators
from honeydue.config.base import REMOVE, Error
from honeydue.config.hashing import content_hash
from honeydue.config.services import Services

OF_REDIS: Final = ("REDIS_URL", "REDIS_PASSWORD")
"""The secrets that a row gets with `calls: [redis]`."""
PUBLIC: Final = "NEXT_PUBLIC_"
"""Next.js compiles variables that begin with this into the panel, where everybody can read them."""


def build_arguments(environment: Mapping[str, object]) -> dict[str, str]:
    """Those that every image of the application's repository is built with."""
    return {name: str(value) for name, value in environment.items() if name.startswith(PUBLIC)}


def fingerprint(name: object, value: object) -> str:
    """Stands for a variable with this value in honeydue:inherited. None: it was not set."""
    return content_hash({"variable": ascii((name, value))})


def errors(values: Mapping[str, object], table: Services) -> Iterator[Error]:
    """Check the names and the types. Places begin with the variable."""
    for key, value in values.items():
        name = str(key)
        if not re.fullmatch(validators.VARIABLE, name):
            yield (name,), "is no name of a variable: letters, digits and _", REMOVE
        elif name in OF_REDIS and services.has_redis(table):
            cause = "is set by this program; for a Redis of your own, take redis out of all calls"
            yield (name,), cause, REMOVE
        elif not isinstance(value, str):
            yield (name,), "must be text, in quotes", ""
        else:
            yield from checked(name, value, validators.filled_in)


def checked(name: str, value: str, check: validators.Check) -> Iterator[Error]:
    try:
        check(value)
    except ValueError as error:
        yield (name,), str(error), ""


def missing_secrets(values: Mapping[str, object], table: Services) -> Iterator[Error]:
    """Check that the rows get the secrets that they name."""
    for service in sorted(table.values(), key=lambda row: bool(row.extends)):
        generated = OF_REDIS if services.REDIS in service.calls else ()
        needed = service.build_secrets | service.middleware_secrets
        for name in (needed | service.pod_secrets.difference(generated)) - {*values}:
            yield (name,), f"is missing: the row {service.name} names it", ""
        yield from middlewares.user_errors(service, values)
