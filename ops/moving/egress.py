"""Infers a service's `egress` ports from its configuration in the old cluster."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final

from honeydue.config.models.settings import HTTPS

_SCHEMES: Final = {
    **{"postgres": 5432, "postgresql": 5432, "mysql": 3306, "mongodb": 27017, "http": 80},
    **{"redis": 6379, "rediss": 6379, "amqp": 5672, "amqps": 5671, "smtp": 587, "smtps": 465},
}
"""The default port of each URL scheme."""
# An external host has a dot in its name. A scheme may have a suffix: postgresql+psycopg.
_HOST: Final = r"(?<![\w.-])(?!0\.0\.0\.0|127\.)[\w-]+(?:\.[\w-]+)+"
_WITH_PORT: Final = re.compile(rf"{_HOST}:(\d{{1,5}})\b(?!\S*@)|(?i:(?<![\w-])port=)(\d{{1,5}})\b")
_WITHOUT_PORT: Final = re.compile(rf"\b([a-z]+)[\w+]*://(?:\S*@)?{_HOST}(?![\w.:-]|\S*@)")


def expand_variables(text: str, values: Mapping[str, str]) -> str:
    """Expand each `$(NAME)` that is defined in `values`, as Kubernetes does."""
    return re.sub(r"\$\((\w+)\)", lambda name: values.get(name[1], name[0]), text)


def named_ports(values: Mapping[str, str], more: Iterable[str] = ()) -> set[int]:
    """Return the ports that a service's configuration suggests it connects to, except 443.

    `values` are its environment variables, and `more` is other text, such as arguments and files.
    Ports come from variables such as `SMTP_PORT`, and from URLs and `host:port` addresses.
    """
    ports = []
    for name, value in values.items():
        if re.search("(_|^PG)PORT$", name) and expand_variables(value, values).isdecimal():
            ports.append(int(expand_variables(value, values)))
    texts = [*values.values(), *more]
    for text in (expand_variables(text, values) for text in texts):
        ports += [int(after_host or other) for after_host, other in _WITH_PORT.findall(text)]
        ports += [_SCHEMES.get(scheme, HTTPS) for scheme in _WITHOUT_PORT.findall(text)]
        if re.search(r"\bhost=", text) and "port=" not in text:  # libpq's other form
            ports.append(_SCHEMES["postgres"])
    return {port for port in ports if 0 < port < 65536} - {HTTPS}
