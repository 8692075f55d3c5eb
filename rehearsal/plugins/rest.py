"""Helpers shared by the fake Hetzner and Cloudflare providers."""

import os
from collections.abc import Callable, Mapping
from typing import Any, Final
from urllib.parse import urlsplit

from pydantic.alias_generators import to_camel, to_snake

from rehearsal.plugins.provider import ProviderError


def endpoint(variable: str) -> str:
    """Return the fake API's URL from the variable. Raises ProviderError unless it is local.

    A rehearsal must never reach the real API, even if its settings contain a real token.
    """
    url = os.environ.get(variable, "")
    if urlsplit(url).hostname != "127.0.0.1":
        raise ProviderError(
            f"{variable} is {url or 'not set'}, but the rehearsal's providers connect to 127.0.0.1 "
            "only; start them with the environment of `python -m rehearsal env`"
        )
    return url.rstrip("/")


LISTS: Final = {"includes": "include"}
"""List properties with different names: Pulumi's name → the API's name."""


def snake(value: Any) -> Any:
    """Convert keys to the APIs' style: `publicKey` becomes `public_key`."""
    return _renamed(value, lambda name: LISTS.get(name) or to_snake(name))


def camel(value: Any) -> Any:
    """Convert keys to Pulumi's style: `public_key` becomes `publicKey`."""
    names = {theirs: ours for ours, theirs in LISTS.items()}
    return _renamed(value, lambda name: names.get(name) or to_camel(name))


def _renamed(value: Any, rename: Callable[[str], str]) -> Any:
    if isinstance(value, Mapping):
        return {
            rename(name): member if name == "labels" else _renamed(member, rename)
            for name, member in value.items()
        }
    return [_renamed(item, rename) for item in value] if isinstance(value, list) else value
