"""A fake registry that stores only digests, for rehearsals without IMAGES=1.

The fake `docker` in rehearsal/images.py writes each digest to a file such as
<folder>/honeydue-api/237c6b8. An image exists only while a tag points to it, so a push that moves
its tag deletes it, as in Gitea. The same port responds to Docker daemon pings, because Pulumi's
docker provider requires a daemon even to read from a registry.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final

from werkzeug.wrappers import Request, Response

from rehearsal.registry.gitea import PASSWORD, PULL_TOKEN

if TYPE_CHECKING:
    from _typeshed.wsgi import StartResponse, WSGIEnvironment

TOKENS: Final = {PULL_TOKEN: "pull", PASSWORD: "push"}
"""The tokens in Pulumi.rehearsal.yaml, and what each may do."""


class FakeRegistry:
    """Implements the subset of the OCI distribution API that the Pulumi program uses."""

    def __init__(
        self,
        folder: Path,
        tokens: Mapping[str, str] | None = None,
        *,
        takes_passwords: bool = False,
    ) -> None:
        """Serve the image digests that are stored in `folder`.

        `tokens` maps each valid token to "pull" or "push". Without it, any token may push, except
        the rehearsal's pull token.

        Like most registries, require a bearer token by default. With `takes_passwords`, also accept
        basic auth, as Gitea does.
        """
        self._tokens = tokens
        self._takes_passwords = takes_passwords
        self._folder = folder

    def wsgi_app(self, environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        return self._respond(Request(environ))(environ, start_response)

    def _respond(self, request: Request) -> Response:
        if request.path == "/_ping":
            return Response("OK")
        login = request.authorization
        if request.path == "/token":
            rights = self._rights_of(str(login.password)) if login else "anonymous"
            return Response(json.dumps({"token": rights})) if rights else Response(status=401)
        if login and login.token == "anonymous" and self._is_public(request):
            return Response()
        enough = ("pull", "push") if request.method in ("GET", "HEAD") else ("push",)
        granted = login.token if login else None
        if login and login.type == "basic" and self._takes_passwords:
            granted = self._rights_of(str(login.password))
        if granted not in enough:
            challenge = f'Bearer realm="{request.host_url}token",service="rehearsal"'
            return Response(status=401, headers={"WWW-Authenticate": challenge})
        match request.path.split("/")[1:]:
            case ["v2", ""]:
                return Response("{}")
            case ["v2", _, _, "blobs", "uploads", ""]:
                return Response(status=202)
            case ["v2", _, image, "tags", "list"]:
                return Response(json.dumps({"tags": list(self._tags(image))}))
            case ["v2", _, image, "manifests", reference]:
                tags = self._tags(image)
                matching = [tag for tag in tags if reference in (tag, tags[tag])]
                if request.method == "DELETE":
                    for tag in matching:
                        (self._folder / image / tag).unlink()
                if matching:
                    return Response(headers={"Docker-Content-Digest": tags[matching[0]]})
        return Response(status=404)

    def _rights_of(self, token: str) -> str:
        """Return "pull" or "push", or "" for an invalid token."""
        if self._tokens is None:
            return TOKENS.get(token, "push")
        return self._tokens.get(token, "")

    def _is_public(self, request: Request) -> bool:
        """Return whether this is a HEAD request, by digest, for an image never pushed here.

        The fake treats such an image as a public third-party one, and reports that it exists.
        """
        repository, _, digest = request.path.partition("/manifests/sha256:")
        is_own = (self._folder / repository.rpartition("/")[2]).exists()
        return request.method == "HEAD" and bool(digest) and not is_own

    def _tags(self, image: str) -> dict[str, str]:
        """Return the image's digests by tag."""
        return {file.name: file.read_text() for file in self._folder.glob(f"{image}/*")}
