"""Application-independent validation of `honeydue:environment` and `honeydue:secrets`."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from graphlib import TopologicalSorter
from typing import Final

from honeydue.config.hashing import content_hash
from honeydue.config.models import middlewares, services, validators
from honeydue.config.models.base import REMOVE, Error
from honeydue.config.models.services import Services

OF_REDIS: Final = ("REDIS_URL", "REDIS_PASSWORD")
"""The generated secrets that a service gets with `calls: [redis]`."""
PUBLIC: Final = "NEXT_PUBLIC_"
"""Next.js compiles variables with this prefix into its client bundle, which makes them public."""


def build_arguments(environment: Mapping[str, object]) -> dict[str, str]:
    """Return the NEXT_PUBLIC_* variables, which are passed to Docker as build arguments.

    Every image that is built from the application's repository gets them.
    """
    return {name: str(value) for name, value in environment.items() if name.startswith(PUBLIC)}


def fingerprint(name: object, value: object) -> str:
    """Return a hash of a variable's name and value. `value` is None for an unset variable.

    `honeydue:inherited` stores the hashes of variables that were imported from a previous cluster.
    Those variables are exempt from validation until their values change.
    """
    return content_hash({"variable": ascii((name, value))})


def errors(values: Mapping[str, object], declared: Services) -> Iterator[Error]:
    """Validate the names and values of environment variables or secrets.

    Each error's path is the name of the variable.
    """
    for key, value in values.items():
        name = str(key)
        if not re.fullmatch(validators.VARIABLE, name):
            yield (name,), "is not a valid variable name: use letters, digits and _", REMOVE
        elif name in OF_REDIS and services.has_redis(declared):
            cause = (
                "is set automatically; to use your own Redis, remove redis from every service's "
                "`calls`"
            )
            yield (name,), cause, REMOVE
        elif not isinstance(value, str):
            yield (name,), "must be a string, in quotes", ""
        else:
            yield from checked(name, value, validators.filled_in)


def checked(name: str, value: str, check: validators.Check) -> Iterator[Error]:
    try:
        check(value)
    except ValueError as error:
        yield (name,), str(error), ""


def missing_secrets(values: Mapping[str, object], declared: Services) -> Iterator[Error]:
    """Yield an error for each secret that a service references but that is not set.

    Also validate the secrets that hold the user lists of Traefik's authentication middlewares.
    """
    for service in sorted(declared.values(), key=lambda service: bool(service.extends)):
        generated = OF_REDIS if services.REDIS in service.calls else ()
        needed = service.build_secrets | service.middleware_secrets
        for name in (needed | service.pod_secrets.difference(generated)) - set(values):
            yield (name,), f"is missing: service {service.name} references it", ""
        yield from middlewares.user_errors(service, values)


def references(value: str) -> list[str]:
    """Return the variables that a value references as `$(NAME)`. `$$` is an escaped `$`."""
    return [name for name in re.findall(r"\$\$|\$\(([^)]+)\)", value) if name]


def in_order(environment: Mapping[str, str]) -> list[str]:
    """Return the environment variable names, each after those that its value references.

    Kubernetes expands `$(NAME)` only if NAME is defined earlier in the container's `env`.
    """
    needs = {
        name: [other for other in references(value) if other in environment and other != name]
        for name, value in sorted(environment.items())
    }
    return list(TopologicalSorter(needs).static_order())
