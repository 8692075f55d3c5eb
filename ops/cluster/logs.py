"""The last log lines of a pod, with secrets masked: a panic can show the whole database URL."""

from __future__ import annotations

import base64
import re
from collections.abc import Callable
from typing import Final

from honeydue.k3s.cluster import Cluster
from ops.terminal import harmless

Mask = Callable[[str], str]
_SHORTEST: Final = 6  # characters; a port or "true" is no secret
_LOGIN: Final = re.compile(r"(?<=://)([^\s/:@]*):[^\s/@]+(?=@)")


def last_words(cluster: Cluster, pod: str, mask: Mask) -> tuple[str, ...]:
    """Three lines of the container before its last restart, or else of the present one."""
    for previous in ("true", "false"):
        said = cluster.log(pod, tailLines=100, previous=previous)
        if lines := [line for line in said.splitlines() if line.strip()]:
            # Go writes the reason of a crash before a long stack trace.
            panics = [
                n for n, line in enumerate(lines) if line.startswith(("panic:", "fatal error:"))
            ]
            return tuple(mask(line)[:300] for line in lines[(panics or [-3])[0] :][:3])
    return ()


def masking(cluster: Cluster) -> Mask:
    """Masks the values of the cluster's Secrets, and logins in URLs."""
    values = {
        line.strip()
        for secret in cluster.all("Secret")
        for value in (secret.get("data") or {}).values()
        for line in base64.b64decode(value).decode(errors="replace").splitlines()
        if len(line.strip()) >= _SHORTEST and not line.startswith("-----")
    }
    known = re.compile("|".join(re.escape(each) for each in sorted(values, key=len, reverse=True)))

    def mask(text: str) -> str:
        text = known.sub("[secret]", text) if values else text
        return harmless(_LOGIN.sub(r"\1:[secret]", text))

    return mask
