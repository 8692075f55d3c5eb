"""Asks the registry over plain HTTP. Nothing here needs Docker.

HONEYDUE_REGISTRY="http://127.0.0.1:5443" sends every request there, whatever the registry's name.
"""

from __future__ import annotations

import base64
import json
import os
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, Literal

import httpx

from honeydue.clients.https import HEADERS, stopped_by_cloudflare, trusted_authorities

if TYPE_CHECKING:  # A build needs neither the settings nor Pulumi, which take a second to import.
    from honeydue.config.settings import Settings

TIMEOUT_SECONDS: Final = 10


class RegistryError(Exception):
    """The registry does not answer, or somebody else answers for it."""


class CredentialsError(RegistryError):
    """The registry refuses the token."""


@dataclass(frozen=True)
class Credentials:
    """A user's token for one registry, and the requests that it can make. `timeout`: seconds."""

    server: str  # gitea.treytartt.com
    username: str
    token: str = field(repr=False)
    timeout: float = TIMEOUT_SECONDS

    @staticmethod
    def read(docker_config: str) -> Credentials:
        """Reads the text that `docker_config` makes."""
        ((server, entry),) = json.loads(docker_config)["auths"].items()
        username, _, token = base64.b64decode(entry["auth"]).decode().partition(":")
        return Credentials(server, username, token)

    @property
    def docker_config(self) -> str:
        """The text of ~/.docker/config.json after `docker login`. Kubelet reads it, too.

        In DOCKER_AUTH_CONFIG, Docker ignores an entry that has any field beside `auth`."""
        return json.dumps({"auths": {self.server: {"auth": self._basic}}})

    def has(self, image: str) -> bool:
        """`image`: gitea.treytartt.com/admin/honeydue-api@sha256:…"""
        name, _, digest = image.removeprefix(f"{self.server}/").partition("@")
        return self.answers("HEAD", f"/v2/{name.partition(':')[0]}/manifests/{digest}")

    def answers(self, method: str, path: str) -> bool:
        """Returns False when the registry does not have this path."""
        return self.ask(method, path).is_success

    def ask(self, method: str, path: str) -> httpx.Response:
        """Raises RegistryError for every error but 404."""
        url = os.environ.get("HONEYDUE_REGISTRY", f"https://{self.server}") + path
        credentials = (self.username, self.token)
        try:
            answer = httpx.request(
                method,
                url,
                auth=credentials,
                headers=HEADERS,
                timeout=self.timeout,
                verify=trusted_authorities(),
            )
        except httpx.HTTPError as error:
            raise RegistryError(str(error)) from None
        if answer.status_code == 401:  # Gitea's answer also to a token that lacks a right
            raise CredentialsError("it refuses the credentials")
        if not answer.is_success and answer.status_code != 404:
            raise RegistryError(stopped_by_cloudflare(answer) or f"HTTP {answer.status_code}")
        return answer

    @property
    def _basic(self) -> str:
        return base64.b64encode(f"{self.username}:{self.token}".encode()).decode()


def read_only_credentials(settings: Settings) -> Credentials | None:
    """Those of nodes, pods and look-ups. None for a stack without a registry."""
    if not settings.registry_auth:
        return None
    (auth,) = settings.registry_auth
    return Credentials(auth.server, auth.username, auth.password.get_secret_value())


def may(credentials: Credentials, namespace: str, right: Literal["read", "write"]) -> bool | None:
    """True when the token has this right; None without an answer. This changes nothing: Gitea
    knows no such upload, and says so only to those who may write."""
    path = {"read": "token", "write": f"{namespace}/honeydue-api/blobs/uploads/0"}[right]
    try:
        return credentials.answers("GET", f"/v2/{path}") or right == "write"
    except CredentialsError:
        return False
    except RegistryError:
        return None
