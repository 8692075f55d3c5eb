"""The last log lines of a pod, with secrets masked: a panic can show the whole database URL."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Callable, Iterator
from typing import Final
from urllib.parse import quote, quote_plus

from lightkube.resources.core_v1 import Secret

from honeydue.clients.kubernetes import Kubernetes
from honeydue.clients.objects import name_of

Mask = Callable[[str], str]
_SHORTEST: Final = 6  # characters; a port or "true" is no secret
_CREDENTIALS: Final = re.compile(r"(?<=://)([^\s/:@]*):[^\s/@]+(?=@)")
_GO_ESCAPES: Final = str.maketrans({"&": r"\u0026", "<": r"\u003c", ">": r"\u003e"})
_COLORS: Final = re.compile(r"\x1b\[[0-9;]*m")
# The kubelet writes its own errors into an answer of status 200. Only they have no timestamp.
_CONTAINER_LINE: Final = re.compile(r"(?m)^\d{4}-\S+ (.*\S.*)")


def plain(text: str) -> str:
    """Removes the colors."""
    return _COLORS.sub("", text)


def sanitize(text: str) -> str:
    """Text of a pod or a server, without the characters that could draw on the terminal."""
    text = "".join(letter if letter.isprintable() else " " for letter in plain(text))
    return text.replace("<{%", "<{ %")  # Pulumi reads a color there, and panics at an unknown one.


def last_log_lines(cluster: Kubernetes, pod: str, mask: Mask, count: int = 3) -> tuple[str, ...]:
    """The last lines of the container before its last restart, or else of the present one.
    The kubelet deletes the former as soon as the latter has terminated, too."""
    for previous in ("true", "false"):
        log = cluster.log(pod, tailLines=100, previous=previous, timestamps="true")
        if lines := _CONTAINER_LINE.findall(log):
            # Go writes the reason of a crash before a long stack trace.
            panics = [
                n for n, line in enumerate(lines) if line.startswith(("panic:", "fatal error:"))
            ]
            return tuple(mask(line)[:300] for line in lines[(panics or [-count])[0] :][:count])
    return ()


def masking(cluster: Kubernetes) -> Mask:
    """Masks the values of the cluster's Secrets, and credentials in URLs."""
    values = {line for secret in cluster.all(Secret) for line in _secret_lines(secret)}
    spellings = {spelling for value in values for spelling in _spellings(value)}
    known = re.compile("|".join(map(re.escape, sorted(spellings, key=len, reverse=True))))

    def mask(text: str) -> str:
        text = known.sub("[secret]", text) if values else text
        return sanitize(_CREDENTIALS.sub(r"\1:[secret]", text))

    return mask


def _secret_lines(secret: Secret) -> Iterator[str]:
    for key, value in (secret.data or {}).items():
        # The backups' Secrets also have plain names, such as that of the database.
        if name_of(secret).startswith("database-") and not re.search("PASSWORD|KEY", key):
            continue
        for line in base64.b64decode(value).decode(errors="replace").splitlines():
            if len(line.strip()) >= _SHORTEST and not line.startswith("-----"):
                yield line.strip()


def _spellings(value: str) -> set[str]:
    """Return the value as it stands in plain text, in JSON and in a URL."""
    in_json = json.dumps(value, ensure_ascii=False)[1:-1]
    return {
        value,
        in_json,
        in_json.translate(_GO_ESCAPES),
        json.dumps(value)[1:-1],
        quote(value),
        quote(value, safe=""),
        quote_plus(value),
    }
