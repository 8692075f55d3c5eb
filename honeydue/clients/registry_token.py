"""Fetches a registry bearer token with oras's authentication backend.

The full oras client is not used, because it has no timeout and retries for minutes.
"""

from __future__ import annotations

from typing import Any

import requests
from oras.auth import get_auth_backend
from oras.auth.utils import parse_auth_header


def fetch_token(challenge: str, username: str, password: str, timeout: float) -> str:
    """Exchange credentials for a registry bearer token. Return "" if they are rejected.

    `challenge` is the registry's WWW-Authenticate header. Without a username, request an
    anonymous token. Raises OSError.
    """

    class Session(requests.Session):
        def send(self, request: requests.PreparedRequest, **options: Any) -> requests.Response:
            response = super().send(request, **options | {"timeout": timeout})
            if response.status_code not in (401, 403):
                response.raise_for_status()
            return response

    with Session() as session:
        login = get_auth_backend("token", session)
        if not username:
            return str(login.request_anonymous_token(parse_auth_header(challenge)) or "")
        session.auth = (username, password)  # Otherwise ~/.netrc would take precedence.
        login.set_basic_auth(username, password)
        return str(login.request_token(parse_auth_header(challenge)) or "")


def realm_of(challenge: str) -> str:
    """Return the token server's URL from a registry's WWW-Authenticate header.

    `fetch_token` sends the credentials there, and does not forward them on a redirect to HTTP.
    """
    return str(parse_auth_header(challenge).realm)
