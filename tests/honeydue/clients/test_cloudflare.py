"""The SDK requests pages until one is empty, which some of Cloudflare's endpoints never return."""

from __future__ import annotations

import json

import pytest
from werkzeug import Request
from werkzeug.wrappers import Response

from honeydue.clients.cloudflare import Cloudflare
from tests.support.fake_network import FakeNetwork


def test_a_listing_ends_at_a_page_without_a_new_id(monkeypatch: pytest.MonkeyPatch) -> None:
    """An item that is added meanwhile moves another to the next page, which is no end."""
    pages = ["ab", "bc", "bc"]

    @Request.application
    def api(request: Request) -> Response:
        ids = pages[int(request.args.get("page", 1)) - 1]
        result = [{"id": id_, "name": id_, "type": "A"} for id_ in ids]
        return Response(json.dumps({"result": result}), content_type="application/json")

    network = FakeNetwork()
    network.apps = {"api.cloudflare.com": api}
    network.install(monkeypatch)
    zone = Cloudflare("token", "zone")
    assert [record.id for record in zone.records()] == list("abc")
    assert [certificate.id for certificate in zone.origin_certificates()] == list("abc")
    assert list(zone.zones()) == list("abc")
