"""Formats the requests in Traefik's access log for `ops logs traefik`."""

import json
from collections.abc import Mapping
from contextlib import suppress
from datetime import date, datetime
from typing import NamedTuple

from lightkube.resources.core_v1 import Pod

from honeydue.clients.kubernetes.objects import created, name_of
from honeydue.health.requests import client_address, read_access_log
from honeydue.health.urls import CHECK_CONTENT_TYPE


class RequestLine(NamedTuple):
    """One request, such as `api-7d9f8b6c54-x2k9p  200   12 ms GET /path 192.0.2.7`."""

    pod: str
    """The pod that served it: its name, or its address if that pod no longer exists."""
    text: str
    url: str
    """The host and the path. `text` omits the host if the pod's name identifies the service."""


def format_request(line: str, pods: Mapping[str, Pod]) -> RequestLine | None:
    """Format an entry of the access log, or return None for any other line.

    `pods` has the running pods by IP address. An earlier pod may have had the same address.
    """
    with suppress(ValueError, LookupError, TypeError, AttributeError, RecursionError):
        entry = json.loads(line)
        path = entry.get("RequestPath", "")
        url = entry["RequestHost"] + path
        address = entry.get("ServiceAddr", "").rpartition(":")[0]
        name, target = address or "no pod", url
        pod = pods.get(address)
        if pod and created(pod) <= datetime.fromisoformat(entry["StartUTC"]):
            name, target = name_of(pod), path
        response = f"{entry['DownstreamStatus']} {entry['Duration'] / 1e6:4.0f} ms"
        text = f"{response} {entry['RequestMethod']} {target} {client_address(entry)}"
        return RequestLine(name, text, url)
    return None


def is_a_successful_check(line: str) -> bool:
    """Return True for one of our own requests, such as the heartbeat's, that has succeeded.

    That includes a 401 or 403 that reached no pod, which a middleware returns on purpose.
    """
    if CHECK_CONTENT_TYPE not in line:  # This is faster than parsing each line again.
        return False
    request = next(read_access_log(line), None)
    if not (request and request.mark and request.was_served):
        return False
    return request.status < 400 or request.status in (401, 403)


def format_time(at: datetime) -> str:
    """Return the local time, without today's date, so that an ordinary request fits 80 columns."""
    local = at.astimezone()
    return f"{local:%H:%M:%S}" if local.date() == date.today() else f"{local:%d %b %H:%M:%S}"
