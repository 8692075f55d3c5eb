"""The fake `docker` provider, which only looks up image digests.

Like the official provider, it requires a reachable Docker daemon.
"""

import json
import re
import socket
from collections.abc import Callable, Mapping
from typing import Any, Final

import httpx

from rehearsal.plugins.provider import Properties, Provider, ProviderError

SOCKET: Final = "unix:///var/run/docker.sock"


class DockerProvider(Provider):
    def __init__(self, inputs: Properties) -> None:
        self._host = inputs.get("host")
        credentials = json.loads(inputs.get("registryAuth") or "[]")
        self._credentials = {auth["address"].rpartition("/")[2]: auth for auth in credentials}

    def connect(self, environment: Callable[[], Mapping[str, str]]) -> None:
        theirs = environment()
        if not _is_reachable(self._host or theirs.get("DOCKER_HOST", SOCKET)):
            raise ProviderError("failed to connect to any docker daemon")
        # Use Pulumi's environment, since this process may predate the real registry (IMAGES=1).
        self._registry = theirs["HONEYDUE_REGISTRY"]

    def invoke(self, token: str, args: Mapping[str, Any]) -> Properties:
        if token != "docker:index/getRegistryImage:getRegistryImage":
            return super().invoke(token, args)
        # The official provider also builds an invalid URL from NAME@sha256:….
        server, _, rest = args["name"].partition("/")
        repository, _, tag = rest.partition(":")
        reference = tag.rpartition("@")[2] or "latest"
        credentials = self._credentials.get(server, {"username": "", "password": ""})
        url = f"{self._registry}/v2/{repository}/manifests/{reference}"
        login = (credentials["username"], credentials["password"])
        response = httpx.head(url, auth=login)
        challenge = dict(re.findall(r'(\w+)="(.*?)"', response.headers.get("WWW-Authenticate", "")))
        if "service" in challenge:
            response = httpx.get(challenge.pop("realm"), params=challenge, auth=login)
            if response.is_success:
                bearer = {"Authorization": f"Bearer {response.json()['token']}"}
                response = httpx.head(url, headers=bearer)
        if response.is_error:
            raise ProviderError(f"got bad response from registry: {response.status_code}")
        return {"name": args["name"], "sha256Digest": response.headers["Docker-Content-Digest"]}


def _is_reachable(host: str) -> bool:
    """Return whether the Docker daemon at a tcp:// or unix:// address is reachable."""
    kind, _, place = host.partition("://")
    try:
        if kind == "tcp":
            return httpx.get(f"http://{place}/_ping").is_success
        with socket.socket(socket.AF_UNIX) as daemon:
            return daemon.connect_ex(place) == 0
    except httpx.HTTPError:
        return False
