"""The last log lines of a pod, with secrets masked: a panic can show the whole database URL."""

from __future__ import annotations

import base64
import re
from collections.abc import Callable
from typing import Final

from honeydue.errors import OpsError
from ops.common.cluster import Cluster

Mask = Callable[[str], str]
_SHORTEST: Final = 6  # characters; a port or "true" is no secret
_LOGIN: Final = re.compile(r"(?<=://)([^\s/:@]*):[^\s/@]+(?=@)")


def last_lines(cluster: Cluster, pod: str, count: int = 3) -> tuple[str, ...]:
    """Of its container before the last restart, or else of the present one."""
    for which in (["--previous"], []):
        try:
            said = cluster.kubectl("logs", pod, f"--tail={count}", *which)
        except OpsError:
            continue  # it never ran, or its node does not answer
        if said.strip():
            return tuple(line[:300] for line in said.splitlines())
    return ()


def masking(cluster: Cluster) -> Mask:
    """Masks the values of the cluster's Secrets, and logins in URLs."""
    values = {
        line.strip()
        for secret in cluster.get("secrets")["Secret"]
        for value in (secret.get("data") or {}).values()
        for line in base64.b64decode(value).decode(errors="replace").splitlines()
        if len(line.strip()) >= _SHORTEST and not line.startswith("-----")
    }
    known = re.compile("|".join(re.escape(each) for each in sorted(values, key=len, reverse=True)))

    def mask(text: str) -> str:
        text = known.sub("[secret]", text) if values else text
        return _LOGIN.sub(r"\1:[secret]", text)

    return mask
