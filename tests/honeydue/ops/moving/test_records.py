"""The DNS records of a move, at the fake Cloudflare."""

from __future__ import annotations

from pathlib import Path

import pytest
from werkzeug.test import Client

from honeydue.clients import cloudflare
from honeydue.errors import OpsError
from honeydue.health.records import CREATED_BY
from honeydue.ops.moving import records
from honeydue.release.planning.procedures.move import find_serving_cluster
from rehearsal.clouds.cloudflare import FakeCloudflare
from rehearsal.clouds.http import Listener
from rehearsal.traffic.edge import find
from tests.support import sample

OLD, NEW = "192.0.2.1", "192.0.2.9"
ZONE = "0123456789abcdef0123456789abcdef"
SETTINGS = sample.settings()
DNS, HOSTS = SETTINGS.dns, SETTINGS.hosts


@pytest.mark.parametrize(
    "old", [("api", "A", OLD), ("*", "A", OLD), ("api", "CNAME", "servers.myhoneydue.com")]
)
def test_move_renames_records_of_any_type_in_both_directions(
    old: tuple[str, str, str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cloud = FakeCloudflare(tmp_path / "cloudflare.json", None, {ZONE: DNS.zone})
    url = f"{Listener(cloud.wsgi_app).start().url}/client/v4"
    monkeypatch.setenv("CLOUDFLARE_BASE_URL", url)
    api = Client(cloud.wsgi_app)
    zone = cloudflare.Cloudflare("c" * 40, ZONE)
    others = [(f"host-{number}", "A", OLD) for number in range(30)]  # more than one page
    for name, type_, content in (*others, ("servers", "A", OLD), old, ("standby-api", "A", NEW)):
        record = {"name": name, "type": type_, "content": content, "proxied": True, "ttl": 1}
        comment = f"honeydue-1{CREATED_BY}prod" if content == NEW else None
        created = api.post(
            f"/client/v4/zones/{ZONE}/dns_records",
            json=record | {"comment": comment},
            headers={"Authorization": "Bearer " + "c" * 40},
        )
        assert created.status_code == 200
    sides: list[records.ClusterName] = ["new", "new", "old", "new"]
    for to in sides:
        zone.rename(records.plan_renames(zone.records(), DNS.zone, HOSTS, to))
        assert find(cloud.app.store.snapshot(), HOSTS[0]).origins == (OLD if to == "old" else NEW,)
        assert find_serving_cluster(HOSTS, zone.records()) == to
    ours = [record for record in zone.records() if record.content == NEW]
    with pytest.raises(OpsError, match="traffic was not switched"):  # the old records were deleted
        records.plan_renames(ours, DNS.zone, HOSTS, "old")
