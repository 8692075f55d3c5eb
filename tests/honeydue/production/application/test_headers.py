"""Test that the longer path decides a header. test_traefik.py has the real responses."""

from __future__ import annotations

from typing import Any

import pytest

from honeydue.production.application.traefik_middlewares import (
    NO_STORE,
    RETRY,
    collect_declarations,
    name_chains,
)
from tests.support.sample import settings, with_service


def chain_at(path: str, *entries: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the specs of the operator's middlewares on one of admin's routes."""
    given = settings(with_service("admin", middlewares=list(entries)))
    (names,) = (
        names for route, names in name_chains(given).items() if route[1:] == (path, "admin")
    )
    chain = [collect_declarations(given)[name].spec for name in names]
    return [spec for spec in chain if spec not in (NO_STORE, RETRY)]


@pytest.mark.parametrize(
    ("wide", "narrow"),
    [
        ({"referrerPolicy": "origin"}, {"referrerPolicy": "no-referrer"}),
        ({"frameDeny": True}, {"customFrameOptionsValue": "SAMEORIGIN"}),
        ({"frameDeny": True}, {"customResponseHeaders": {"x-frame-options": ""}}),
        (
            {"customResponseHeaders": {"Referrer-Policy": "origin"}},
            {"referrerPolicy": "same-origin"},
        ),
        ({"customRequestHeaders": {"X-Role": "a"}}, {"customRequestHeaders": {"x-role": "b"}}),
        ({"stsSeconds": 600}, {"stsSeconds": 60}),
    ],
)
def test_the_wider_entry_loses_the_header_on_the_longer_path_only(
    wide: dict[str, Any], narrow: dict[str, Any]
) -> None:
    entries = [{"path": "/media", "headers": wide}, {"path": "/media/invoices", "headers": narrow}]
    for order in (entries, entries[::-1]):
        assert chain_at("/media/invoices", *order) == [{"headers": narrow}]
        assert chain_at("/media", *order) == [{"headers": wide}]


def test_other_headers_and_the_order_of_the_chain_are_kept() -> None:
    both = {"customRequestHeaders": {"X-A": "1"}, "customResponseHeaders": {"X-A": "1", "X-B": "1"}}
    first, limit, last = chain_at(
        "/media",
        {"headers": {"frameDeny": True, **both}},
        {"rateLimit": {"average": 5}},
        {"path": "/media", "headers": {"customResponseHeaders": {"X-A": "2"}}},
    )
    assert first["headers"] == {"frameDeny": True, **both, "customResponseHeaders": {"X-B": "1"}}
    assert (list(limit), last) == (
        ["rateLimit"],
        {"headers": {"customResponseHeaders": {"X-A": "2"}}},
    )
