"""The variables with a special meaning, and the `$(NAME)` references between variables."""

from __future__ import annotations

import re
from collections.abc import Mapping
from graphlib import TopologicalSorter
from typing import Final

from honeydue.config.hashing import content_hash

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
