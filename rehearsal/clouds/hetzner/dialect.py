"""The Hetzner Cloud API's authentication and error format.

Error codes and their HTTP statuses: https://docs.hetzner.cloud/reference/cloud#errors. hcloud-go
and the Python client decide by `code` alone, except for 502 and 504.
"""

from collections.abc import Mapping
from typing import Any, Final

from rehearsal.clouds.http import Call, Refusal

_CODES: Final = {
    400: "json_error",
    401: "unauthorized",
    403: "forbidden maintenance resource_limit_exceeded",
    404: "not_found",
    405: "method_not_allowed",
    409: "uniqueness_error conflict",
    410: "deprecated_api_endpoint",
    412: "resource_unavailable",
    422: "invalid_input service_error unsupported_error",
    423: "locked protected",
    429: "rate_limit_exceeded",
    500: "server_error",
    503: "unavailable",
    504: "timeout",
}
REFUSALS: Final = {
    code: Refusal(status, code, code.replace("_", " "))
    for status, codes in _CODES.items()
    for code in codes.split()
}


def refuse(code: str, message: str, details: Mapping[str, Any] | None = None) -> Refusal:
    """Build the API error for a Hetzner error code, with the matching HTTP status.

    Codes that are specific to one operation, such as `server_not_stopped`, get status 422.
    """
    return Refusal(REFUSALS[code].status if code in REFUSALS else 422, code, message, details)


def invalid(field: str, reason: str) -> Refusal:
    """Return an `invalid_input` error for one field."""
    return invalid_inputs({field: reason})


def invalid_inputs(inputs: Mapping[str, str]) -> Refusal:
    fields = [{"name": name, "messages": [reason]} for name, reason in inputs.items()]
    return refuse("invalid_input", f"invalid input in {', '.join(inputs)}", {"fields": fields})


def token(call: Call) -> str:
    scheme, _, given = call.headers.get("Authorization", "").partition(" ")
    if scheme != "Bearer" or not given:
        raise invalid_token()
    return given


def invalid_token() -> Refusal:
    return refuse("unauthorized", "unable to authenticate")


def no_route(call: Call) -> Refusal:
    return refuse("not_found", f"the rehearsal's Hetzner Cloud has no {call.method} {call.path}")


def envelope(refusal: Refusal) -> Any:
    details = refusal.details or {}
    return {"error": {"code": refusal.code, "message": refusal.message, "details": details}}
