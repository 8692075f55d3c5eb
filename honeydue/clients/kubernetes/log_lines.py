"""Reads a pod's last log lines and masks secrets, since a panic can print the database URL."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Callable, Iterator
from typing import Final
from urllib.parse import quote, quote_plus

from lightkube.resources.core_v1 import Secret

from honeydue.clients.kubernetes.client import Kubernetes
from honeydue.clients.kubernetes.objects import name_of

Mask = Callable[[str], str]
_MIN_LENGTH: Final = 6  # characters; shorter values, such as a port or "true", are not masked
_CREDENTIALS: Final = re.compile(r"(?<=://)([^\s/:@]*):[^\s/@]+(?=@)")
_GO_ESCAPES: Final = str.maketrans({"&": r"\u0026", "<": r"\u003c", ">": r"\u003e"})
_COLORS: Final = re.compile(r"\x1b\[[0-9;]*m")
# The kubelet returns its own errors with status 200. Unlike log lines, they have no timestamp.
_CONTAINER_LINE: Final = re.compile(r"(?m)^\d{4}-\S+ (.*\S.*)")


def plain(text: str) -> str:
    """Remove ANSI color codes."""
    return _COLORS.sub("", text)


def sanitize(text: str) -> str:
    """Remove terminal control characters from untrusted text, such as a pod's log."""
    if not text.isprintable():  # This check is much faster, and a deploy saves many lines.
        text = "".join(letter if letter.isprintable() else " " for letter in plain(text))
    return text.replace("<{%", "<{ %")  # Pulumi panics on an unknown color directive.


def last_log_lines(cluster: Kubernetes, pod: str, mask: Mask, count: int = 3) -> tuple[str, ...]:
    """Return a pod's last log lines from before its latest restart, with secrets masked.

    Fall back to the current container's log, because the kubelet deletes the previous container as
    soon as the current one has also terminated.
    """
    for previous in ("true", "false"):
        log = cluster.log(pod, tailLines=100, previous=previous, timestamps="true")
        if lines := _CONTAINER_LINE.findall(log):
            # Go prints the reason for a crash before a long stack trace.
            panics = [
                n for n, line in enumerate(lines) if line.startswith(("panic:", "fatal error:"))
            ]
            shown = lines[panics[0] : panics[0] + count] if panics else lines[-count:]
            return tuple(mask(line)[:300] for line in shown)
    return ()


def masking(cluster: Kubernetes) -> Mask:
    """Return a function that masks credentials in URLs and the application's Secret values."""
    values = {line for secret in cluster.all(Secret) for line in _secret_lines(secret)}
    encodings = {encoded for value in values for encoded in _encodings(value)}
    known = re.compile("|".join(map(re.escape, sorted(encodings, key=len, reverse=True))))

    def mask(text: str) -> str:
        if values:
            text = known.sub("[secret]", text)
        return sanitize(_CREDENTIALS.sub(r"\1:[secret]", text))

    return mask


def _secret_lines(secret: Secret) -> Iterator[str]:
    for key, value in (secret.data or {}).items():
        # The backup Secrets also hold non-secret values, such as the database name.
        if name_of(secret).startswith("database-") and not re.search("PASSWORD|KEY", key):
            continue
        for line in base64.b64decode(value).decode(errors="replace").splitlines():
            if len(line.strip()) >= _MIN_LENGTH and not line.startswith("-----"):
                yield line.strip()


def _encodings(value: str) -> set[str]:
    """Return the value in its plain, JSON-escaped and URL-encoded forms."""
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
