"""Cloudflare's authentication, response and error formats.

Cloudflare documents few errors, so codes and messages come from quotes in issue trackers. Real
validation errors vary by product; here they are all 1004 with an `error_chain`.
"""

import re
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any, Final

from rehearsal.clouds.http import Call, Refusal, Reply

ROOT: Final = "/client/v4"
TOKEN: Final = re.compile(r"[0-9A-Za-z\-_]{40,80}")
REFUSALS: Final = {
    "forbidden": Refusal(403, "10000", "Authentication error"),
    "resource_limit_exceeded": Refusal(400, "81045", "Record quota exceeded."),
    "rate_limit_exceeded": Refusal(429, "971", "Please wait and consider throttling your requests"),
    "bad_gateway": Refusal(502, "10001", "Bad Gateway"),
    "unavailable": Refusal(503, "10001", "Service unavailable"),
}
PAGES: Final = {"page", "per_page"}
_PUBLIC: Final = (f"{ROOT}/ips", "/cdn-cgi/trace")  # no token required


def token(call: Call) -> str | None:
    if call.path in _PUBLIC:
        return None
    if "Authorization" not in call.headers:
        raise Refusal(400, "9106", "Missing X-Auth-Key, X-Auth-Email or Authorization headers")
    scheme, _, given = call.headers["Authorization"].partition(" ")
    if scheme != "Bearer" or not TOKEN.fullmatch(given):
        cause = {"code": 6111, "message": "Invalid format for Authorization header"}
        raise Refusal(400, "6003", "Invalid request headers", {"error_chain": [cause]})
    return given


def invalid_token() -> Refusal:
    return Refusal(403, "10000", "Authentication error")


def invalid_inputs(inputs: Mapping[str, str]) -> Refusal:
    causes = [{"code": 9020, "message": f"{name}: {reason}"} for name, reason in inputs.items()]
    return Refusal(400, "1004", "DNS Validation Error", {"error_chain": causes})


def no_route(call: Call) -> Refusal:
    """Return Cloudflare's error for an unknown path or an ID that is not 32 hex digits."""
    where = f"Could not route to {call.path}, perhaps your object identifier is invalid?"
    return Refusal(400, "7003", where)


def envelope(refusal: Refusal) -> Any:
    # Tests may inject textual error codes, but Cloudflare's are numeric.
    code = int(refusal.code) if refusal.code.isdigit() else 10001
    error = {"code": code, "message": refusal.message, **(refusal.details or {})}
    return {"success": False, "errors": [error], "messages": [], "result": None}


def success(result: Any, status: int = 200, **more: Any) -> Reply:
    return Reply({"result": result, "success": True, "errors": [], "messages": [], **more}, status)


def page(call: Call, entries: list[Any]) -> Reply:
    """Return the requested page of a list."""
    number, size = call.args.get("page", 1, type=int), call.args.get("per_page", 25, type=int)
    result = entries[(number - 1) * size : number * size]
    info = {"page": number, "per_page": size, "count": len(result), "total_count": len(entries)}
    return success(result, result_info=info)


def timestamp(now: float) -> str:
    return datetime.fromtimestamp(now, UTC).isoformat(timespec="microseconds")[:-6] + "Z"
