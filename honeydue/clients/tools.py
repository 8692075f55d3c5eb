"""The programs that are called on the operator's machine, a Mac or Linux: how to install them, and
what each one sees of the shell's variables.

A build tool that somebody has taken over would find Pulumi's passphrase and the key of its bucket
there. What Pulumi's command plugin starts sees all of them, too: that is the build.
"""

from __future__ import annotations

import os
import re
from typing import Final

# On a Mac, and on Linux. The others are named as they are called, in both.
_LINES: Final = {
    "docker": ("brew install --cask docker-desktop", "https://docs.docker.com/engine/install/"),
    "docker buildx": ("brew install docker-buildx", "https://github.com/docker/buildx#installing"),
    "kubectl": ("brew install kubectl", "https://kubernetes.io/docs/tasks/tools/"),
    "pulumi": ("brew install pulumi/tap/pulumi", "https://www.pulumi.com/docs/install/"),
    "trivy": ("brew install trivy", "https://trivy.dev/docs/latest/getting-started/installation/"),
}


def install(program: str) -> str:
    """The fix for a program that is not on the PATH."""
    mac, linux = _LINES.get(program, (f"brew install {program}", f"apt install {program}"))
    return f"on a Mac: {mac}; on Linux: {linux}"


_EVERY: Final = (
    r"PATH|HOME|USER|LOGNAME|SHELL|TERM|TZ|LANG|LC_\w+|TMPDIR|XDG_\w+|DBUS_SESSION_BUS_ADDRESS|"
    r"SSL_CERT_\w+|(?i:\w+_PROXY)"
)
"""The variables that every program gets, besides those that begin with its own name."""
_CREDENTIALS: Final = r"REGISTRY_AUTH_FILE|DOCKER_CONFIG|GNUPGHOME|PASSWORD_STORE_DIR"
"""Variables that lead to a registry's credentials. The last two are for docker's helper `pass`."""
_ALSO: Final = {
    "docker": rf"{_CREDENTIALS}|BUILDX_\w+|BUILDKIT_\w+|SSH_\w+",
    "git": r"SSH_\w+",
    "kubectl": "KUBE_EDITOR|EDITOR|VISUAL",
    "pulumi": ".*",  # its backend, its plugins and the program read their own, as in the shell
    "trivy": _CREDENTIALS,
}
_NEVER: Final = r"RESTIC_(PASSWORD|REPOSITORY|KEY_HINT)\w*|TRIVY_(USERNAME|PASSWORD|REGISTRY_TOKEN)"
"""Credentials for something else. These programs would prefer them to those of the settings."""


def environment(program: str, **more: str) -> dict[str, str]:
    """The environment for `program`: the variables that it needs, and `more`."""
    own = rf"{program.upper()}_\w+"
    names = re.compile(rf"{_EVERY}|(?!{_NEVER}){own}|{_ALSO.get(program, '')}")
    return {name: value for name, value in os.environ.items() if names.fullmatch(name)} | more
