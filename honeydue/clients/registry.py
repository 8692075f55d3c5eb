"""Asks a registry by the OCI distribution API. Nothing here needs Docker.

HONEYDUE_REGISTRY="http://127.0.0.1:5443" sends every request there, whatever the registry's name.
"""

from __future__ import annotations

import base64
import json
import os
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, Literal

import httpx

from honeydue.clients.https import HEADERS, stopped_by_cloudflare, trusted_cas
from honeydue.clients.waiting import waiting_for

if TYPE_CHECKING:  # A build does not need the settings, which are slow to import.
    from honeydue.config.settings import Settings

TIMEOUT_SECONDS: Final = 10
_DOCKER_HUB: Final = "https://index.docker.io/v1/"  # as Docker's configuration names it
_MANIFESTS: Final = (
    "application/vnd.oci.image.manifest.v1+json",
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.docker.distribution.manifest.v2+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
)
"""A registry denies that it has a manifest of a type that the client does not accept."""


class RegistryError(Exception):
    """The registry does not answer, or somebody else answers for it."""


class CredentialsError(RegistryError):
    """The registry refuses the token."""


class InsecureLoginError(RegistryError):
    """An https registry asks for the credentials at an http URL."""


class UnsupportedError(RegistryError):
    """The registry does not offer this request."""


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
        return Credentials("docker.io" if server == _DOCKER_HUB else server, username, token)

    @property
    def docker_config(self) -> str:
        """The text of ~/.docker/config.json after `docker login`. Kubelet reads it, too.

        In DOCKER_AUTH_CONFIG, Docker ignores an entry that has any field beside `auth`."""
        key = _DOCKER_HUB if self.server == "docker.io" else self.server
        return json.dumps({"auths": {key: {"auth": self._basic}}})

    def has(self, image: str) -> bool:
        """`image`: gitea.treytartt.com/admin/honeydue-api@sha256:…"""
        name, _, digest = image.removeprefix(f"{self.server}/").partition("@")
        return self.answers("HEAD", f"/v2/{name.partition(':')[0]}/manifests/{digest}")

    def digest_of(self, repository: str, tag: str) -> str:
        """Return the digest that a tag points to, or "" if there is no such tag."""
        path = f"/v2/{repository.removeprefix(f'{self.server}/')}/manifests/{tag}"
        return str(self.request("HEAD", path).headers.get("Docker-Content-Digest", ""))

    def answers(self, method: str, path: str) -> bool:
        """Returns False when the registry does not have this path."""
        return self.request(method, path).is_success

    @waiting_for("the registry")
    def request(self, method: str, path: str) -> httpx.Response:
        """Raises RegistryError for every error but 404."""
        host = "registry-1.docker.io" if self.server == "docker.io" else self.server
        url = os.environ.get("HONEYDUE_REGISTRY", f"https://{host}") + path
        headers = {**HEADERS, "Accept": ", ".join((*_MANIFESTS, "application/json"))}
        client = httpx.Client(headers=headers, timeout=self.timeout, verify=trusted_cas())
        try:
            with client:
                answer = client.request(method, url)
                if answer.status_code == 401:
                    login = self._log_in(answer.headers.get("WWW-Authenticate", ""), url)
                    answer = client.request(method, url, headers={"Authorization": login})
        except (httpx.HTTPError, OSError) as error:
            raise RegistryError(str(error)) from None
        if answer.is_success or answer.status_code == 404:
            return answer
        if stopped := stopped_by_cloudflare(answer):
            raise RegistryError(stopped)
        if answer.status_code in (401, 403):
            raise CredentialsError("it refuses the credentials")
        kind = UnsupportedError if answer.status_code in (400, 405) else RegistryError
        raise kind(f"HTTP {answer.status_code}")

    def _log_in(self, challenge: str, url: str) -> str:
        """Return the Authorization header that answers the registry's challenge."""
        if not challenge.lower().startswith("bearer"):
            return f"Basic {self._basic}"
        from honeydue.clients.registry_token import fetch_token, realm_of  # noqa: PLC0415 - slow

        if url.startswith("https:") and not realm_of(challenge).startswith("https://"):
            raise InsecureLoginError("it asks for the credentials without TLS, so none were sent")
        token = fetch_token(challenge, self.username, self.token, self.timeout)
        if not token:
            raise CredentialsError("it refuses the credentials")
        return f"Bearer {token}"

    @property
    def _basic(self) -> str:
        return base64.b64encode(f"{self.username}:{self.token}".encode()).decode()


def read_only_credentials(settings: Settings) -> Credentials | None:
    """Those of nodes, pods and look-ups. None for a stack without a registry."""
    if not settings.registry_auth:
        return None
    (auth,) = settings.registry_auth
    return Credentials(auth.server, auth.username, auth.password.get_secret_value())


def may(credentials: Credentials, image: str, right: Literal["read", "write"]) -> bool | None:
    """True when the token has this right; None without an answer. `image`: admin/honeydue-api.

    To read, it logs in as `docker login` does. To write, it begins an upload and cancels it.
    """
    try:
        if right == "read":
            return credentials.answers("GET", "/v2/")
        upload = credentials.request("POST", f"/v2/{image}/blobs/uploads/")
        if location := upload.headers.get("Location"):
            with suppress(RegistryError):  # It expires by itself, too.
                credentials.request("DELETE", httpx.URL(location).raw_path.decode())
        return upload.is_success
    except CredentialsError:
        return False
    except RegistryError:
        return None
