"""Test a node's user_data. tests/rehearsal/test_boot.py parses it as K3s and the kubelet do."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from honeydue.config.loading import limits
from honeydue.production.k3s import cloud_init
from honeydue.production.k3s.cloud_init import NodeBoot, render
from tests.support.boots import AGENT, SECRETS, boot, files, k3s
from tests.support.golden import agrees

GOLDEN = Path(__file__).parent / "golden" / "user-data-bootstrap.yaml"
PER_BOOT = "/var/lib/cloud/scripts/per-boot/honeydue"
STEPS = ("metadata", "install", "network", "join")


def test_bootstrap_node_user_data_matches_the_golden_file(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cloud_init, "_read_node_script", lambda: "node.sh\n")
    agrees(GOLDEN, render(boot(1)))


@pytest.mark.parametrize("node", [boot(1), boot(2), AGENT])
def test_no_secret_is_in_a_world_readable_file(node: NodeBoot) -> None:
    for path, entry in files(node).items():
        secret = any(s in entry["content"] for s in SECRETS) or entry.get("encoding") == "b64"
        assert not secret or entry["permissions"] == "0600", path


def test_k3s_never_starts_while_pods_could_read_the_metadata() -> None:
    # As part of K3s's own startup, the step is retried and precedes every pod. If a separate
    # required unit failed once at boot, systemd would never start K3s.
    unit = files(boot(1))["/etc/systemd/system/k3s.service"]["content"]
    lines = [line for line in unit.splitlines() if line.startswith("ExecStart")]
    assert [line for line in lines if "=-" not in line] == [
        *(f"ExecStartPre={cloud_init.SCRIPT} {step}" for step in STEPS),
        "ExecStart=/usr/local/bin/k3s server",
    ]
    assert "Restart=always\n" in unit
    assert "Requires=" not in unit


@pytest.mark.parametrize("key", ["004e12", "00489", "0o17"])
def test_a_key_that_gos_yaml_would_read_as_a_number_stays_text(key: str) -> None:
    node = boot(2)
    assert node.registry
    written = files(replace(node, registry=replace(node.registry, token=key)))
    text = written["/etc/rancher/k3s/registries.yaml"]["content"]
    assert f"password: '{key}'\n" in text


def test_reserved_resources_match_the_capacity_calculation() -> None:
    arguments = "\n".join(k3s(boot(1))["kubelet-arg"])
    kept = re.findall(r"memory(?:\.available)?[=<](\d+)Mi", arguments)
    assert sum(map(int, kept)) == 2560, "whoever changes it counts that room again"


def test_the_audit_log_never_holds_a_secrets_content() -> None:
    policy = yaml.safe_load(files(boot(1))["/etc/rancher/k3s/audit-policy.yaml"]["content"])
    rules = policy["rules"]
    (about,) = [rule for rule in rules if "secrets" in str(rule.get("resources"))]
    assert about["level"] == "Metadata"
    first_with_bodies = next(i for i, r in enumerate(rules) if r["level"].startswith("Request"))
    assert rules.index(about) < first_with_bodies


def test_a_pods_interface_cannot_trigger_cloud_inits_hotplug() -> None:
    assert "hotplug" not in yaml.safe_load(render(AGENT))["updates"]["network"]["when"]


@pytest.mark.parametrize("node", [boot(1), AGENT])
def test_a_reboot_starts_k3s_after_cloud_init_has_crashed(node: NodeBoot) -> None:
    assert "runcmd" not in yaml.safe_load(render(node)), "cloud-init never retries it"
    script = files(node)[PER_BOOT]
    assert script["permissions"] == "0755"
    assert "systemctl enable --now --no-block k3s.service\n" in script["content"]


def test_k3s_does_not_wait_for_packages() -> None:
    assert "packages" not in yaml.safe_load(render(AGENT))
    script = files(AGENT)[PER_BOOT]["content"]
    assert script.index("k3s.service") < script.index(f"{cloud_init.SCRIPT} packages")


def test_the_longest_accepted_settings_fit_into_the_user_data() -> None:
    node, line = boot(1), "x" * 64 + "\n"
    sizes = {name: 10 if name.endswith(".crt") else 4 for name in node.tls_files}
    sizes["service.key"] = 27  # These are the lines of real PEM files.
    pems = {name: line * count for name, count in sizes.items()}
    text = render(replace(node, tls_files=pems, ssh_public_key="k" * limits.BOOT_BYTES))
    assert len(text) <= cloud_init.LIMIT
