"""Hetzner's API, by its official client."""

from __future__ import annotations

import os
import time
from collections.abc import Mapping, Sequence
from typing import Any, Final
from urllib.parse import urlencode

import hcloud

from honeydue.clients.waiting import waiting_for
from honeydue.config.timeouts import OPTIONAL_SECONDS
from honeydue.errors import OpsError, RefusedError, UnreachableError

URL: Final = "https://api.hetzner.cloud/v1"
CONSOLE: Final = "https://console.hetzner.cloud"
_NEW_TOKEN: Final = "pulumi config set --secret honeydue:hcloudToken"
_LATER: Final = "try again later: https://status.hetzner.com"
FIXES: Final = {
    "unauthorized": _NEW_TOKEN,
    "token_readonly": f"create a token with Read & Write, then: {_NEW_TOKEN}",
    "forbidden": f"look at your role in the project: {CONSOLE}",
    "resource_limit_exceeded": f"ask for more at {CONSOLE}, under Limits",
    "uniqueness_error": "ops repair",
    "protected": f"if you mean it, lift the protection at {CONSOLE}",
    "not_found": "ops status",
    "locked": "wait until Hetzner's other action has ended, then run the same again",
    "conflict": "run the same again",
    "rate_limit_exceeded": "try again in ten minutes",
    "deprecated_api_endpoint": "make update",
    **dict.fromkeys(("maintenance", "unavailable", "resource_unavailable"), _LATER),
    **dict.fromkeys(("server_error", "service_error", "timeout"), _LATER),
}
"""The code of an error → its fix: https://docs.hetzner.cloud/reference/cloud#errors"""
ACTION_SECONDS: Final = 600  # a rebuild may take minutes

Resource = Mapping[str, Any]
"""A resource, as Hetzner's API returns it."""


class Hetzner:
    """All methods raise RefusedError or UnreachableError."""

    def __init__(self, token: str, *, optional: bool = False) -> None:
        """`optional`: the caller can do without an answer, so it asks once and waits briefly."""
        self._tries = 1 if optional else 6
        timeout = OPTIONAL_SECONDS if optional else 15
        self._client = hcloud.Client(
            token, os.environ.get("HCLOUD_ENDPOINT") or URL, timeout=timeout
        )
        # It would also repeat an order whose answer is late, and a server would reboot twice.
        self._client._client._retry_max_retries = 0

    def all(self, kind: str, **query: str) -> Sequence[Resource]:
        """Lists the project's resources of a kind (`servers`), filtered by the query."""
        resources: list[Resource] = []
        page = 1
        while page:
            asked = urlencode({**query, "per_page": 50, "page": page})
            answer = self.call("GET", f"/{kind}?{asked}")
            resources += answer[kind]
            page = answer["meta"]["pagination"]["next_page"] or 0
        return resources

    def named(self, kind: str, name: str) -> Resource | None:
        """Names are unique in a project."""
        return next(iter(self.all(kind, name=name)), None)

    def act(self, kind: str, resource: Resource, action: str, **fields: Any) -> None:
        """Orders an action (`servers`, server, `reboot`), and waits until it is done."""
        path = f"/{kind}/{resource['id']}/actions/{action}"
        response = self.call("POST", path, fields)
        for started in response["actions"] if "actions" in response else [response["action"]]:
            self._wait(started, f"{action} {resource['name']}")

    def reinstall(self, server: Resource, image: str, user_data: str) -> None:
        """Erase an unprotected server, and boot it from the image. This needs no stock."""
        self.act("servers", server, "rebuild", image=image, user_data=user_data)
        if self.call("GET", f"/servers/{server['id']}")["server"]["status"] == "off":
            self.act("servers", server, "poweron")

    def delete(self, kind: str, resource: Resource) -> None:
        self.protect(kind, resource, on=False)
        self.call("DELETE", f"/{kind}/{resource['id']}")

    @waiting_for("Hetzner")
    def _wait(self, done: Resource, what: str) -> None:
        deadline = time.monotonic() + ACTION_SECONDS
        while done["status"] == "running" and time.monotonic() < deadline:
            time.sleep(1)
            done = self.call("GET", f"/actions/{done['id']}")["action"]
        if done["status"] != "success":
            why = (done.get("error") or {}).get("message", "no end in sight")
            raise UnreachableError(f"Hetzner did not {what}: {why}", "run the same again")

    def protect(self, kind: str, resource: Resource, *, on: bool) -> None:
        """Sets the delete protection, and a server's rebuild protection: both must be equal."""
        if resource["protection"]["delete"] != on:
            self.act(
                kind, resource, "change_protection", **dict.fromkeys(resource["protection"], on)
            )

    @waiting_for("Hetzner")
    def call(self, method: str, path: str, body: Resource | None = None) -> Any:
        attempt = 0
        while True:
            attempt += 1
            try:
                return self._client.request(method, path, json=body)
            except (hcloud.APIException, OSError) as error:
                if attempt == self._tries or not _may_repeat(method, getattr(error, "code", None)):
                    raise _explain(error, f"{method} {path.partition('?')[0]}") from None
            time.sleep(min(2.0**attempt, 20.0))


def _may_repeat(method: str, code: object) -> bool:
    """An order is repeated only when Hetzner says that it has not carried it out."""
    if code in ("conflict", "locked", "rate_limit_exceeded"):
        return True
    silent = not isinstance(code, str) or code in ("server_error", "timeout", "unavailable")
    return silent and method == "GET"


def _explain(error: Exception, request: str) -> OpsError:
    if not isinstance(error, hcloud.APIException):
        return UnreachableError(f"Hetzner does not answer {request}", "check your network")
    if not isinstance(error.code, str):  # a proxy has answered
        return UnreachableError(f"Hetzner answers {request} with HTTP {error.code}", _LATER)
    what = f"Hetzner refuses {request}: {error.message} ({error.code})"
    return RefusedError(what, FIXES.get(error.code, "correct that, then try again"), error.code)
