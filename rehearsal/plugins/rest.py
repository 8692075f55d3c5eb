"""Helpers shared by the fake Hetzner and Cloudflare providers."""

import os
from collections.abc import Callable, Mapping
from typing import Any, Final
from urllib.parse import urlsplit

from pydantic.alias_generators import to_camel, to_snake

from rehearsal.plugins.provider import ProviderError


def endpoint(variable: str) -> str:
    """Return a fake cloud API's URL, read from the environment variable `variable`.

    Raises ProviderError unless the URL's host is 127.0.0.1.

    A rehearsal must never reach the real API, even if its settings contain a real token.
    """
    url = os.environ.get(variable, "")
    if urlsplit(url).hostname != "127.0.0.1":
        raise ProviderError(
            f"{variable} is {url or 'not set'}, but the rehearsal's providers connect to 127.0.0.1 "
            "only; start them with the variables that `python -m rehearsal env` prints"
        )
    return url.rstrip("/")


LISTS: Final = {"includes": "include"}
"""The list-valued properties that Pulumi renames: Pulumi's name → the cloud API's name."""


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
