"""`ops status` loads a page's files, as a deploy does."""

from __future__ import annotations

import pytest
from werkzeug import Request, Response

from tests.support.fake_production import HOST, FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_workloads import add_access_log


@pytest.mark.parametrize("status", [200, 404])
def test_a_page_without_its_script_is_unhealthy(prod: FakeProduction, status: int) -> None:
    @Request.application
    def site(request: Request) -> Response:
        if request.path == "/app.js":
            return Response(status=status)
        return Response('<script src="/app.js"></script>', content_type="text/html")

    add_access_log(prod)
    FakeProgram(prod).up({})
    prod.network.apps[HOST] = site
    causes = [found["cause"] for found in prod.findings() if HOST in found["about"]]
    assert causes == ["the page needs /app.js, which returns 404"] * (status == 404)


def test_a_site_that_answers_every_path_with_its_page_is_unhealthy(prod: FakeProduction) -> None:
    add_access_log(prod)
    FakeProgram(prod).up({})
    prod.network.apps[HOST] = Response('<script src="/app.js"></script>', content_type="text/html")
    assert prod.ops("status") == 1
    assert "the page needs /app.js, which returns HTML instead" in prod.output
