"""Test the Helm values whose defaults differ between the charts that K3s has packaged."""

from __future__ import annotations

import pytest

from honeydue.production.kubernetes.traefik_values import traefik_values
from rehearsal.traffic import chart


@pytest.mark.parametrize("port", ["web", "websecure"])
def test_a_stopping_traefik_accepts_no_request_with_any_chart(port: str) -> None:
    """Chart 42.4 waits five seconds by default. An empty value makes every chart omit the option.

    Any other value would make the Traefik pods of a running cluster outdated.
    """
    values = traefik_values(namespace="honeydue", trusted_ips=["192.0.2.0/24"])
    assert values["ports"][port]["transport"]["lifeCycle"]["requestAcceptGraceTimeout"] == ""
    assert "requestAcceptGraceTimeout" not in str(chart.render(values))
