"""Cloudflare's API, by its official client. That repeats a request after 429 and 5xx."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import count
from typing import Any, Final, NotRequired, TypedDict

from honeydue.clients.waiting import waiting_for
from honeydue.config.timeouts import OPTIONAL_SECONDS
from honeydue.errors import OpsError, RefusedError, UnreachableError

CONSOLE: Final = "https://dash.cloudflare.com"
TOKENS: Final = f"{CONSOLE}/profile/api-tokens"
PERMISSIONS: Final = {
    "dns_records": "DNS Edit",
    "settings": "Zone Settings Edit",
    "certificates": "SSL and Certificates Edit",
    "rulesets": "Zone WAF Edit",
    "access": "Access: Apps and Policies Edit",
    "zones": "Zone Read",
}
"""A word of a request's path → the permission that the token needs for it."""

CREATED_BY: Final = ", made by Pulumi stack "
"""Stands in the comment of each of our records, between the node's name and the stack's."""


class Record(TypedDict):
    """A DNS record as the API shows it: the fields that are read here."""

    id: str
    type: str
    name: str
    content: str
    ttl: int
    proxied: NotRequired[bool]
    comment: NotRequired[str | None]


def is_ours(record: Record) -> bool:
    """True for a record that a stack of this program has made."""
    return CREATED_BY in (record.get("comment") or "")


def node_of_record(record: Mapping[str, Any]) -> str:
    """Return the node that one of our records points to."""
    return str(record.get("comment")).partition(CREATED_BY)[0]


def public_name(record: Mapping[str, Any]) -> str:
    """Return the record's name while its node serves users."""
    return str(record["name"]).removeprefix(f"{node_of_record(record)}.")


def parked_name(record: Mapping[str, Any]) -> str:
    """Return the record's name while its node is out of DNS: `honeydue-2.api.example.com`."""
    return f"{node_of_record(record)}.{public_name(record)}"


def is_parked(record: Mapping[str, Any]) -> bool:
    return bool(record["name"] != public_name(record))


class Cloudflare:
    """All methods raise RefusedError or UnreachableError. `{zone}` in a path becomes the zone's id."""

    def __init__(self, token: str, zone_id: str = "", *, optional: bool = False) -> None:
        """`optional`: the caller can do without an answer, so it asks once and waits briefly."""
        # Imported here, because it takes 0.3 seconds, and most previews ask nothing.
        import cloudflare  # noqa: PLC0415

        # The client prefers a key that it finds in the environment to the token that it is given.
        headers: Any = dict.fromkeys(("X-Auth-Email", "X-Auth-Key"), cloudflare.omit)
        self._client = cloudflare.Cloudflare(
            api_token=token,
            default_headers={**headers, "Authorization": f"Bearer {token}"},
            max_retries=0 if optional else 6,
            timeout=OPTIONAL_SECONDS if optional else 30,
        )
        self._errors = cloudflare.APIError
        self._zone_id = zone_id

    def zones(self) -> dict[str, str]:
        """Domain → id, of the zones that the token opens."""
        return {zone["name"]: zone["id"] for zone in self.all("zones")}

    def setting(self, name: str) -> Any:
        return self.call("GET", f"zones/{{zone}}/settings/{name}")["value"]

    def records(self) -> list[Record]:
        """The zone's records that lead to a server."""
        records = self.all("zones/{zone}/dns_records")
        return [record for record in records if record["type"] in ("A", "AAAA", "CNAME")]

    def rename(self, names: Iterable[tuple[Record, str]]) -> None:
        """Gives each record its new name, in this order and in one transaction."""
        patches = [
            {"id": record["id"], "type": record["type"], "ttl": record["ttl"], "name": name}
            for record, name in names
        ]
        if patches:
            self.call("POST", "zones/{zone}/dns_records/batch", {"patches": patches})

    def all(self, path: str, **query: str) -> list[Any]:
        """The entries of all pages of a list."""
        entries = []
        for page in count(1):
            answer = self._request("GET", path, options={"params": {**query, "page": page}})
            entries += answer["result"]
            if len(entries) >= answer["result_info"]["total_count"] or not answer["result"]:
                break
        return entries

    def call(self, method: str, path: str, body: object = None) -> Any:
        """The `result` of one request."""
        return self._request(method, path, **({} if body is None else {"body": body}))["result"]

    @waiting_for("Cloudflare")
    def _request(self, method: str, path: str, **request: Any) -> Any:
        send = getattr(self._client, method.lower())
        try:
            answer = send(path.format(zone=self._zone_id), cast_to=object, **request)
        except self._errors as error:
            raise _explain(error, method, path) from None
        if not isinstance(answer, dict):
            raise UnreachableError("another server answers for Cloudflare", "check your network")
        return answer


def _explain(error: Any, method: str, path: str) -> OpsError:
    status = getattr(error, "status_code", 0)
    if not status:
        return UnreachableError("Cloudflare does not answer", "check your network, then try again")
    what = f"Cloudflare refuses {method} {path.removeprefix('zones/{zone}/')}: {_message(error)}"
    if status == 429:
        return UnreachableError(what, "try again in five minutes")
    if status >= 500:
        return UnreachableError(what, "try again later: https://www.cloudflarestatus.com")
    if status in (401, 403):  # an unknown token and a missing permission get the same answer
        needed = next(PERMISSIONS[word] for word in PERMISSIONS if word in path)
        fix = (
            f"at {TOKENS}, give the token {needed}. "
            "If it is not there: pulumi config set --secret honeydue:cloudflareToken"
        )
        return RefusedError(what, fix, "forbidden")
    code = "not_found" if status == 404 else "invalid_input"
    return RefusedError(what, f"correct that at {CONSOLE}, then try again", code)


def _message(error: Any) -> str:
    reasons = (error.body.get("errors") if isinstance(error.body, dict) else None) or []
    details = [detail for reason in reasons for detail in reason.get("error_chain") or ()]
    return (
        "; ".join(reason["message"] for reason in (*reasons, *details))
        or f"HTTP {error.status_code}"
    )
