"""`make trial`, as docs/trial.md describes it, against a rehearsal that has no servers yet."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

import pytest

from tests.support.operator import OPS, Operator

HETZNER_TOKEN: Final = "h" * 64
CLOUDFLARE_TOKEN: Final = "c" * 40


def ops_init(operator: Operator) -> None:
    key = Path(operator.checkout.parent, "user/.ssh/id_ed25519")
    key.parent.mkdir(parents=True)
    operator.must("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(key))
    operator.exported["PULUMI_CONFIG_PASSPHRASE"] = "a passphrase that is long enough"
    tokens = f"{HETZNER_TOKEN}\n{CLOUDFLARE_TOKEN}\n"
    operator.must(*OPS, "init", "--stack", "trial", typed=tokens, HOME=str(key.parent.parent))


pytestmark = [pytest.mark.gate, pytest.mark.production(setup=ops_init)]


def test_the_trial_passes_and_leaves_only_its_report(operator: Operator) -> None:
    zone_settings = operator.fake_state("cloudflare")["settings"]
    output = operator.must("make", "--old-file=.venv/.operator", "trial", "WATCH=3", typed="yes\n")
    assert re.search(r"The new servers will cost EUR [1-9]", output)

    report = (operator.checkout / "trial-report.txt").read_text()
    print(report)
    assert len(re.findall(r"(?m)^passed after \d+ s: ", report)) == 10
    assert re.search(r"against a rehearsal\nhoneydue \d.*, Pulumi v3.*, K3s v1", report)
    assert re.search(r"leaves DNS\n +GET: .*\d x 200.*\n +POST: .*\d x 501", report)
    assert HETZNER_TOKEN not in report

    hetzner, cloudflare = operator.fake_state("hcloud"), operator.fake_state("cloudflare")
    for kind in ("servers", "networks", "firewalls", "primary_ips", "ssh_keys", "placement_groups"):
        assert hetzner[kind] == {}, kind
    assert (cloudflare["records"], cloudflare["settings"]) == ({}, zone_settings)
