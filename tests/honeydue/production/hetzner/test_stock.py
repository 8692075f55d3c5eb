"""The advice for a server that cannot be ordered."""

from __future__ import annotations

import pytest
from hcloud.locations import Location
from hcloud.server_types import ServerType, ServerTypeLocation

from honeydue.advice import format_fix
from honeydue.config.models.cluster import ClusterSettings
from honeydue.production.hetzner import stock


@pytest.mark.parametrize(
    ("sold_in", "advice"), [("hil", "choose another location"), ("ash", "rerun the command later")]
)
def test_waiting_is_suggested_only_where_something_is_sold(sold_in: str, advice: str) -> None:
    place = ServerTypeLocation(
        location=Location(name=sold_in), deprecation=None, available=False, recommended=False
    )
    kind = ServerType(
        name="cpx31", architecture="x86", cores=4, memory=8, prices=[], locations=[place]
    )
    cluster = ClusterSettings.model_validate(
        {"name": "honeydue", "location": "ash", "nodes": [{"name": "honeydue-1"}]}
    )
    fix = stock.advise_ordering_another(cluster, ["honeydue-1"], [kind], listed=True)
    assert advice in format_fix(fix)
