"""Test what `ops rebuild` erases, powers off and overwrites, and what it leaves alone.

The Pulumi program reinstalls the servers, if the state marks the cluster as discarded. Every test
also checks that strangers' servers and records are unchanged; see `FakeProduction.ops`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from itertools import cycle, product
from typing import Any
from unittest import mock

import httpx2
import pytest
from werkzeug.wrappers import Response as Page

from honeydue.clients.kubernetes.client import Response
from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.config.operation import Rebuild
from honeydue.errors import OpsError, RefusedError
from honeydue.production.hetzner import outage
from rehearsal.clouds.k3s import RELEASES
from tests.support import sampling
from tests.support.fake_cluster import NO_RESPONSE
from tests.support.fake_production import (
    CLOUDFLARE,
    DECLINED,
    HETZNER,
    HOST,
    K3S_SITE,
    LABELS,
    LOCKED,
    NODES,
    OWN_ADDRESS,
    REGISTRY,
    SERVER,
    FakeProduction,
    deployed,
)
from tests.support.fake_pulumi import resource, urn
from tests.support.fake_workloads import add_database
from tests.support.losses import lose_the_state
from tests.support.vendor_faults import Fault, inject

UNATTENDED = "rebuild --yes --stack prod"
ERASING = f"{UNATTENDED} --allow-danger"
ALL_STOPPED = [("stop", name) for name in NODES]
KEYS = {"ca-key", "join-token"}


def forgotten(prod: FakeProduction) -> set[str]:
    """Return the names of the resources that had left the state when `pulumi up` started."""
    (update,) = prod.pulumi.updates
    urns = {entry["urn"] for entry in prod.clouds.resources}
    urns -= {entry["urn"] for entry in update.resources}
    return {urn.rpartition("::")[2] for urn in urns}


def reinstalls(prod: FakeProduction) -> bool:
    """Return whether the program was asked to erase every server."""
    (update,) = prod.pulumi.updates
    return outage.is_rebuild_unfinished(update.resources)


def refuses_to_reinstall(prod: FakeProduction, cause: str, options: str = "") -> None:
    prod.refuses(f"{ERASING} --new-keys {options}", cause)


# Which servers are erased


def test_one_lost_server_leaves_the_others_running_with_their_data(prod: FakeProduction) -> None:
    prod.lose("honeydue-2")
    addresses, file = prod.all("primary_ips"), prod.file.read_text()

    assert prod.ops("rebuild --yes") == 0

    assert not reinstalls(prod)
    assert prod.events == []
    assert [method for method, _, _ in prod.cluster.requests] == ["POST", "DELETE"], "the lock"
    assert forgotten(prod) == {"honeydue-2"}
    assert (prod.all("primary_ips"), prod.file.read_text()) == (addresses, file)
    assert prod.in_dns() == ["honeydue-1", "honeydue-3"]


def test_servers_that_are_off_are_started_and_not_erased(prod: FakeProduction) -> None:
    prod.power_off("honeydue-1")
    prod.power_off("honeydue-3")

    assert prod.ops("rebuild", typed=["y", "y"]) == 0

    assert prod.events == [("start", "honeydue-1"), ("start", "honeydue-3")]
    assert not reinstalls(prod)
    assert forgotten(prod) == set()


def test_a_rebuild_fails_if_a_url_fails_at_its_end(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("honeydue.ops.rebuild.run._TIMEOUT_SECONDS", 0)
    prod.lose("honeydue-2")
    prod.network.apps[HOST] = Page(status=502)

    assert prod.ops("rebuild --yes") == 4

    assert re.search(f"error: https://{HOST}/.*502", prod.output)
    assert "is serving again" not in prod.output


def test_an_unready_node_only_leaves_dns(prod: FakeProduction) -> None:
    prod.crash("honeydue-3")

    assert prod.ops(UNATTENDED) == 0

    assert (prod.events, reinstalls(prod), prod.in_dns()) == ([], False, NODES[:2])


def test_an_unreachable_cluster_is_not_treated_as_lost(prod: FakeProduction) -> None:
    prod.crash(*NODES)
    prod.network.apps[HOST] = Page(status=522)
    prod.refuses(UNATTENDED, "no API server is reachable")
    assert re.search("(?s)network.*restart.*--new-keys", prod.output), "erasing comes last"


@pytest.mark.parametrize("command", [UNATTENDED, "repair --yes", "nodes restart --yes", "status"])
def test_no_advice_erases_a_serving_cluster_whose_api_is_unreachable(
    prod: FakeProduction, command: str
) -> None:
    prod.cluster.health = dict.fromkeys(NODES, NO_RESPONSE)
    prod.ops(command)
    assert not re.search(r"--new-keys|delete\b", prod.output)
    assert prod.events == []


def test_a_server_is_started_while_the_registry_is_unreachable(prod: FakeProduction) -> None:
    del prod.network.apps[K3S_SITE], prod.network.apps[REGISTRY]
    prod.power_off("honeydue-1")
    assert prod.ops("rebuild --yes") == 0


@pytest.mark.simulation
@pytest.mark.parametrize("off", [NODES[:1], NODES], ids=["one", "all"])
def test_a_server_that_does_not_start_is_reported(prod: FakeProduction, off: list[str]) -> None:
    for name in off:
        prod.power_off(name)
    prod.clouds.datacenter.start.side_effect = None
    prod.pulumi.during_update = lambda: None

    assert prod.ops("rebuild --yes") == 4

    assert "honeydue-1" in prod.output.partition("error:")[2]
    assert bool(prod.pulumi.updates) == (off != NODES), "an update needs the cluster"


def test_a_lost_quorum_recreates_the_cluster_with_its_keys(prod: FakeProduction) -> None:
    prod.lose("honeydue-1", "honeydue-2")
    was_recorded: list[bool] = []
    prod.clouds.datacenter.stop.side_effect = lambda _: was_recorded.append(
        outage.is_rebuild_unfinished(prod.pulumi.resources) and not prod.stack.outputs()
    )

    assert prod.ops("rebuild --allow-danger", typed=["y", "prod"]) == 0

    assert reinstalls(prod)
    assert prod.server("honeydue-3")["power"] == "off"
    assert was_recorded == [True], "an interrupted rebuild must not use the old cluster again"
    assert forgotten(prod) == {"honeydue-1", "honeydue-2", "namespace"}


@pytest.mark.simulation
def test_a_lock_that_cannot_be_deleted_does_not_block_new_keys(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A thief with the admin's rights can deny its deletion with an admission policy."""

    def deny(*_: Any, **__: Any) -> None:
        raise RefusedError("the API server denies the request", "", "403")

    prod.hold_lock()
    monkeypatch.setattr(Cluster, "delete", deny)
    assert prod.ops("rebuild --new-keys --break-lock --yes --allow-danger --stack prod") == 0
    assert reinstalls(prod)


def test_a_rebuild_after_which_a_service_is_down_exits_with_5(prod: FakeProduction) -> None:
    prod.start_services()
    prod.cluster.others["deployments/api"]["status"] = {}
    prod.lose("honeydue-2")
    assert prod.ops(UNATTENDED) == 5
    assert re.search("api +DOWN", prod.output)
    assert "serving again" not in prod.output


def test_new_keys_reinstall_every_server_and_keep_the_history(prod: FakeProduction) -> None:
    prod.hold_lock()  # A thief could hold it, and take it again at once.

    assert prod.ops(f"{ERASING} --new-keys --break-lock") == 0

    assert reinstalls(prod)
    assert sorted(prod.events) == ALL_STOPPED
    assert forgotten(prod) == {*KEYS, "namespace"}
    assert prod.stack.history().revisions == deployed("aaaaaaa").revisions
    assert prod.in_dns() == NODES


def test_with_new_keys_the_survivors_serve_until_the_orders_are_delivered(
    prod: FakeProduction,
) -> None:
    prod.lose("honeydue-2")
    prod.clouds.add_server("honeydue-4", LABELS | {"role": "agent"})  # It is not in the settings.
    prod.power_off("honeydue-3")  # It has the old cluster's data, and must stay off.

    assert prod.ops(f"{ERASING} --new-keys") == 0

    assert prod.events == [("stop", "honeydue-4")]


def test_a_lost_state_adopts_and_reinstalls_only_this_stacks_servers(prod: FakeProduction) -> None:
    lose_the_state(prod)
    prod.refuses("rebuild --yes --allow-danger", "pass --yes and --stack")
    assert "fix: ops rebuild --yes --allow-danger --stack prod" in prod.output

    assert prod.ops(ERASING) == 0

    assert reinstalls(prod)
    assert sorted(prod.events) == ALL_STOPPED
    assert prod.pulumi.updates[0].operation == Rebuild()
    assert prod.setting("honeydue:images") == deployed("aaaaaaa").releases[1].digests


@pytest.mark.parametrize("option", ["--build", "--new-keys"])
def test_a_tag_that_a_thief_could_have_moved_is_not_trusted(
    prod: FakeProduction, option: str
) -> None:
    prod.pulumi.resources = []
    prod.refuses(f"{UNATTENDED} {option}", "honeydue:app.path")


def test_without_a_state_the_newest_image_of_the_commit_and_its_options_is_used(
    prod: FakeProduction,
) -> None:
    options = prod.stack.settings.checked().builds["api"].fingerprint("api")
    pushed = {
        f"aaaaaaa-{options}-20270104090000000000": "1",
        f"aaaaaaa-{options}-20270104100000000000": "2",
        "aaaaaaa-ffffffffff-20270104110000000000": "3",
        f"bbbbbbb-{options}-20270104120000000000": "4",
    }
    for tag, digit in pushed.items():
        (prod.registry / "honeydue-api" / tag).write_text(f"sha256:{digit * 64}")
    prod.pulumi.resources = []
    assert prod.ops(f"{UNATTENDED} --allow-danger") == 0
    assert f"sha256:{'2' * 64}" in str(prod.pulumi.updates[-1].config)


FATES = ["healthy", "healthy", "lost", "off", "crashed", "unlabelled"]
DISASTERS = list(
    product(
        product(FATES, repeat=len(NODES)),
        ["none", "in the state", "not in the state"],
        ["", "--new-keys", "the state is lost"],
    )
)


def strike(prod: FakeProduction, fates: Sequence[str], fourth: str, keys: str) -> None:
    """Simulate one of the DISASTERS. The fourth server is one that the stack file does not list."""
    if fourth != "none":
        id_ = prod.clouds.add_server("honeydue-4", LABELS | {"role": "agent"})
        if fourth == "in the state":
            entry = resource(SERVER, "honeydue-4", {"name": "honeydue-4"}, id=str(id_))
            prod.pulumi.resources.append(entry)
    for name, fate in zip(NODES, fates, strict=True):
        if fate == "lost":
            prod.lose(name)
        elif fate == "off":
            prod.power_off(name)
        elif fate == "crashed":
            prod.crash(name)
        elif fate == "unlabelled":
            prod.clouds.request("PUT", f"/v1/servers/{prod.server(name)['id']}", labels={})
    if keys == "the state is lost":
        lose_the_state(prod)
    prod.events.clear()


@pytest.mark.sampled
@pytest.mark.parametrize(("fates", "fourth", "keys"), sampling.cases(DISASTERS, 30), ids=str)
def test_a_rebuild_touches_only_our_servers_and_erases_only_what_its_plan_lists(
    prod: FakeProduction, fates: Sequence[str], fourth: str, keys: str
) -> None:
    strike(prod, fates, fourth, keys)
    servers = prod.all("servers")
    ours = {name for name, server in servers.items() if LABELS.items() <= server["labels"].items()}
    options = "--new-keys" if keys == "--new-keys" else ""

    def listed(label: str) -> set[str]:
        lines = re.findall(rf"(?m)^  {label}  +(.*)", prod.output)
        return set(re.findall(r"honeydue-\d", " ".join(lines)))

    prod.ops(f"{ERASING} {options}")

    stopped = {name for event, name in prod.events if event == "stop"}
    assert stopped <= listed("power off")
    assert {name for _, name in prod.events} <= ours
    if not prod.pulumi.updates:
        assert not stopped
        assert not outage.is_rebuild_unfinished(prod.pulumi.resources)
        return
    # The program reinstalls or deletes servers by their names, whatever the plan says.
    (update,) = prod.pulumi.updates
    managed = {entry["inputs"]["name"] for entry in update.resources if entry["type"] == SERVER}
    erased = servers.keys() & set(NODES) if reinstalls(prod) else set()
    deleted = managed - set(NODES)
    assert (listed("erase"), listed("delete")) == (erased, deleted)
    assert erased | deleted <= ours
    assert ("Users will get errors" in prod.output) == bool(erased or listed("power off"))


# Consent


@pytest.mark.parametrize(
    ("options", "typed"),
    [
        ("--yes", None),
        ("--stack prod", None),
        ("--yes", ["y"]),
        ("--stack prod", [""]),
        ("--yes --stack prod --dry-run", None),
    ],
)
def test_no_disk_is_erased_unless_the_operator_names_the_stack(
    prod: FakeProduction, options: str, typed: list[str] | None
) -> None:
    prod.lose("honeydue-1", "honeydue-2")
    prod.park("honeydue-1", "honeydue-2")
    before = prod.snapshot()

    code = prod.ops(f"rebuild --allow-danger {options}", typed=typed)

    assert prod.snapshot() == before
    assert code == (0 if "--dry-run" in options else 1)


@pytest.mark.parametrize("typed", [None, [""]])
def test_a_replacement_is_not_ordered_without_consent(
    prod: FakeProduction, typed: list[str] | None
) -> None:
    prod.lose("honeydue-2")
    prod.refuses("rebuild", DECLINED if typed else "without a terminal", typed)


@pytest.mark.parametrize(
    ("options", "question"),
    [("", "Rebuild?"), ("--new-keys --allow-danger", "type the stack's name")],
)
def test_ctrl_d_declines_also_after_the_node_has_left_dns(
    prod: FakeProduction, options: str, question: str
) -> None:
    prod.lose("honeydue-2")
    assert prod.ops(f"rebuild {options}", typed=["y"]) != 0
    assert question in prod.output
    assert "error" not in prod.output.partition(question)[2].lower()
    assert (prod.events, "honeydue-2" in prod.in_dns()) == ([], False)


@pytest.mark.parametrize(
    "change",
    [lambda prod: prod.lose("honeydue-1"), lambda prod: prod.deploy("aaaaaaa", "bbbbbbb")],
    ids=["a server is lost", "somebody deploys"],
)
def test_consent_ends_if_production_changes_during_the_prompt(
    prod: FakeProduction, change: Callable[[FakeProduction], None]
) -> None:
    assert prod.ops("rebuild --new-keys", typed=["prod"], meanwhile=lambda: change(prod)) == 1

    assert (prod.events, prod.pulumi.updates) == ([], [])
    assert not outage.is_rebuild_unfinished(prod.pulumi.resources)


# Preconditions


@pytest.mark.parametrize(
    ("host", "check"),
    [
        (HETZNER, "Hetzner"),
        (CLOUDFLARE, "Cloudflare"),
        (K3S_SITE, "downloads"),
        (REGISTRY, "images"),
    ],
)
def test_nothing_is_erased_while_a_vendor_is_unreachable(
    prod: FakeProduction, host: str, check: str
) -> None:
    del prod.network.apps[host]
    refuses_to_reinstall(prod, check if host == HETZNER else f"failed: {check}")


@pytest.mark.parametrize(
    ("change", "cause"),
    [
        ({"honeydue:k3s": f"v1.36.5+k3s1@sha256:{'0' * 64}"}, "failed: downloads"),
        ({"honeydue:cluster.nodes[0].serverType": "cx43"}, "write its current values"),
    ],
)
def test_nothing_is_erased_for_settings_that_cannot_be_applied(
    prod: FakeProduction, change: dict[str, str], cause: str
) -> None:
    prod.edit(change)
    refuses_to_reinstall(prod, cause)


def test_nothing_is_erased_with_a_read_only_token(prod: FakeProduction) -> None:
    inject(prod.clouds.hetzner, Fault("status", "POST", status=403, code="forbidden"))
    refuses_to_reinstall(prod, "Read & Write")


def test_nothing_is_erased_for_a_k3s_that_is_too_old(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(RELEASES, "v1.36.2+k3s1", "0" * 64)
    prod.edit({"honeydue:k3s": f"v1.36.2+k3s1@sha256:{'0' * 64}"})
    refuses_to_reinstall(prod, "failed: cluster")


def test_nothing_is_erased_if_an_image_is_missing_and_cannot_be_built(prod: FakeProduction) -> None:
    (prod.registry / "honeydue-api/aaaaaaa").unlink()
    prod.install_tool("docker", "exit 1")
    refuses_to_reinstall(prod, "honeydue:app.path")
    assert "Docker is not running" in prod.output, "every obstacle is reported"


def test_the_servers_keep_running_if_a_build_fails(prod: FakeProduction) -> None:
    (prod.registry / "honeydue-api/aaaaaaa").unlink()
    prod.install_tool("git", '[ "$3" = cat-file ]')  # It passes the preflight, and nothing else.
    prod.install_tool("docker", "")
    refuses_to_reinstall(prod, "an image build failed")


def test_a_dangerous_release_needs_its_own_consent(prod: FakeProduction) -> None:
    prod.edit({"honeydue:services.api.hosts": ["other"]})
    prod.network.apps["other.myhoneydue.com"] = prod.network.apps[HOST]
    prod.refuses(f"{UNATTENDED} --from-file", f"{HOST} will be removed")

    assert prod.ops(f"{UNATTENDED} --from-file --allow-danger") == 0
    assert prod.pulumi.updates[0].config["honeydue:services"]["api"]["hosts"] == ["other"]


def test_a_token_for_an_empty_project_orders_no_second_cluster(prod: FakeProduction) -> None:
    prod.lose(*NODES)
    with prod.clouds.hetzner.store.transaction() as state:
        state["networks"].clear()
    prod.refuses(UNATTENDED, "not found at Hetzner")


def test_nothing_is_erased_beside_another_command(prod: FakeProduction) -> None:
    prod.pulumi.lock = "anna@laptop (pid 1)"
    refuses_to_reinstall(prod, "has locked the stack")
    prod.pulumi.lock = ""
    prod.hold_lock()
    refuses_to_reinstall(prod, LOCKED)


def test_a_rebuild_does_not_interfere_with_node_maintenance(prod: FakeProduction) -> None:
    prod.add_config_map("node-maintenance", {"verb": "restart", "honeydue-1": "reboot 1"})
    prod.refuses(UNATTENDED, "`ops nodes restart` started")


def test_a_rebuild_that_keeps_the_cluster_breaks_no_lock_with_yes(prod: FakeProduction) -> None:
    prod.hold_lock()
    prod.refuses(UNATTENDED, LOCKED)


def test_a_server_that_left_the_stack_file_is_not_deleted_unasked(prod: FakeProduction) -> None:
    prod.edit({"honeydue:cluster.nodes": [{"name": "honeydue-1"}]})
    prod.refuses(UNATTENDED, "honeydue-3 will be deleted")


def test_a_serving_production_without_a_state_is_not_erased_while_its_bucket_is_down(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    add_database(prod)
    prod.pulumi.resources = []

    prod.refuses(UNATTENDED, "bucket is unreachable")

    assert f"HONEYDUE_NO_BACKUP=1 ops {UNATTENDED}" in prod.output
    monkeypatch.setenv("HONEYDUE_NO_BACKUP", "1")
    assert prod.ops(f"{UNATTENDED} --dry-run") == 0


def test_advice_keeps_the_operators_choice_to_skip_migrations(
    prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HONEYDUE_NO_MIGRATION", "1")
    prod.refuses("rebuild --new-keys", "HONEYDUE_NO_MIGRATION=1 ops rebuild --new-keys --allow")


def test_a_dry_run_fails_at_a_danger_that_was_not_asked_for(prod: FakeProduction) -> None:
    prod.edit({"honeydue:cluster.nodes": [{"name": "honeydue-1"}]})
    prod.refuses("rebuild --dry-run", "honeydue-3 will be deleted")


def test_a_dry_run_reports_every_obstacle(prod: FakeProduction) -> None:
    del prod.network.apps[K3S_SITE], prod.network.apps[REGISTRY]
    inject(prod.clouds.hetzner, Fault("status", "POST", status=403, code="forbidden"))
    prod.refuses("rebuild --dry-run --yes", "failed: Hetzner, downloads, images")


def test_a_server_is_replaced_with_only_the_two_vendors(prod: FakeProduction) -> None:
    del prod.network.apps[K3S_SITE], prod.network.apps[REGISTRY]
    prod.lose("honeydue-2")
    assert prod.ops(UNATTENDED) == 0


def test_a_rejected_probe_of_the_cloudflare_token_only_warns(prod: FakeProduction) -> None:
    inject(prod.clouds.cloudflare, Fault("status", "POST", status=403, code="10000"))
    assert prod.ops("rebuild --dry-run") == 0
    assert "DNS Edit" in prod.output


# Dead nodes


def fixes(prod: FakeProduction) -> list[str]:
    """Return the fixes that `ops status` gives for nodes and servers."""
    findings = prod.findings()
    about_nodes = [item for item in findings if item["about"].startswith(("honeydue-", "DNS"))]
    return [item["fix"] for item in about_nodes if item["fix"]]


OBSTACLES: dict[str, Callable[[FakeProduction], object]] = {
    "Hetzner is down": lambda prod: prod.network.apps.pop(HETZNER),
    "an upgrade": lambda prod: prod.add_config_map(
        "node-maintenance", {"verb": "upgrade", "honeydue-2": "reboot 2"}
    ),
    "an invalid setting": lambda prod: prod.edit({"honeydue:cluster.location": "mars"}),
    "the cluster's lock": lambda prod: prod.hold_lock(),
    "Pulumi's lock": lambda prod: setattr(prod.pulumi, "lock", "anna@laptop (pid 1)"),
}


@pytest.mark.simulation
@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_a_dead_node_leaves_dns_whatever_blocks_the_rebuild(
    prod: FakeProduction, obstacle: str
) -> None:
    prod.crash("honeydue-2")
    OBSTACLES[obstacle](prod)
    state = prod.snapshot()["state"]
    assert fixes(prod) == ["ops rebuild"]

    assert prod.ops("rebuild --yes") == 4

    assert (prod.in_dns(), prod.pulumi.updates) == (["honeydue-1", "honeydue-3"], [])
    assert "ops rebuild" not in fixes(prod), "it has achieved its purpose"
    if "lock" in obstacle:
        assert prod.snapshot()["state"] == state


def test_two_unreachable_nodes_leave_dns_without_a_quorum(prod: FakeProduction) -> None:
    prod.crash("honeydue-1", "honeydue-2")
    prod.cluster.health["honeydue-3"] = Response(500, "[-]etcd failed")
    assert fixes(prod) == ["ops rebuild"]
    prod.refuses("rebuild --dry-run --yes", "failed: cluster")

    assert prod.ops(UNATTENDED) == 4

    assert (prod.in_dns(), prod.events) == (["honeydue-3"], [])


def test_a_ready_node_with_an_unreachable_address_leaves_dns(prod: FakeProduction) -> None:
    prod.cluster.health["honeydue-2"] = NO_RESPONSE
    prod.pulumi.during_update = lambda: None
    assert prod.ops("rebuild --yes") == 4
    assert prod.in_dns() == ["honeydue-1", "honeydue-3"]
    assert "fix: ops status" in prod.output


def test_the_advice_for_a_ready_node_starts_with_another_network(prod: FakeProduction) -> None:
    prod.cluster.health["honeydue-2"] = NO_RESPONSE
    first, second = fixes(prod)[0].splitlines()
    assert first.endswith(": ops allow-ip && ops status")
    assert second.endswith(": ops rebuild")


def test_a_ready_majority_that_this_machine_cannot_reach_stays_in_dns(prod: FakeProduction) -> None:
    prod.cluster.health = dict.fromkeys(NODES[1:], NO_RESPONSE)
    prod.pulumi.during_update = lambda: None
    (fix,) = fixes(prod)

    prod.ops("rebuild --yes")

    assert (prod.in_dns(), prod.events) == (NODES, [])
    assert "ops allow-ip" in fix
    assert "ops rebuild" not in fix
    assert "ops nodes" not in fix + prod.output


def test_a_node_that_recovers_during_the_prompt_stays_in_dns(prod: FakeProduction) -> None:
    prod.cluster.health["honeydue-2"] = NO_RESPONSE
    assert prod.ops("rebuild", typed=["y"], meanwhile=prod.cluster.health.clear) == 1
    assert prod.in_dns() == NODES


def test_without_a_state_an_unlabelled_server_is_neither_dead_nor_erased(
    prod: FakeProduction,
) -> None:
    prod.pulumi.resources = []
    prod.power_off("honeydue-1")
    prod.clouds.request("PUT", f"/v1/servers/{prod.server('honeydue-2')['id']}", labels={})
    assert prod.ops(UNATTENDED) == 4
    assert (prod.in_dns(), prod.events, prod.pulumi.updates) == (NODES[1:], [], [])


def test_an_unreachable_node_that_the_quorum_needs_precedes_a_lost_server(
    prod: FakeProduction,
) -> None:
    prod.lose("honeydue-1")
    prod.crash("honeydue-2")
    prod.cluster.health["honeydue-3"] = Response(500, "[-]etcd failed")
    assert prod.ops("rebuild --yes") == 4
    assert fixes(prod)[0].startswith("restart its server")


def test_maintenance_of_the_last_node_in_dns_puts_the_others_back(prod: FakeProduction) -> None:
    prod.park("honeydue-1", "honeydue-2")
    assert prod.ops("nodes restart honeydue-3 --yes") == 0
    assert prod.in_dns() == NODES


TIMEOUT, REFUSED = httpx2.ConnectTimeout("timed out"), httpx2.ConnectError("Connection refused")


@pytest.mark.parametrize(
    "errors",
    [
        pytest.param({"2": [REFUSED]}, id="a refusal"),
        pytest.param({"2": [TIMEOUT, TIMEOUT, TIMEOUT, None]}, id="an occasional response"),
        pytest.param({"2": [TIMEOUT], "3": [None, None, TIMEOUT]}, id="a lossy connection"),
    ],
)
def test_a_ready_node_stays_in_dns_unless_it_is_certainly_unreachable(
    prod: FakeProduction, errors: dict[str, list[Exception | None]]
) -> None:
    turns = {number: cycle(errors.get(number, [None])) for number in "123"}

    def respond(request: httpx2.Request) -> httpx2.Response:
        if error := next(turns[request.url.host[-1]]):
            raise error
        return prod.cluster.respond(request)

    prod.network.kubernetes = respond
    prod.ops("rebuild --yes")
    assert prod.in_dns() == NODES


@pytest.mark.parametrize("has_booted", [False, True])
def test_a_rebuild_that_was_killed_after_its_order_is_resumed(
    prod: FakeProduction, has_booted: bool
) -> None:
    prod.lose("honeydue-2")
    prod.park("honeydue-2")
    prod.clouds.add_server("honeydue-2", LABELS | {"role": "manager"})
    if not has_booted:
        prod.crash("honeydue-2")
    (fix,) = fixes(prod)
    assert fix.endswith("ops rebuild")
    assert prod.ops("rebuild --yes") == 0


# A blocked rebuild


@pytest.fixture
def sold_out(prod: FakeProduction) -> FakeProduction:
    prod.lose("honeydue-2")
    prod.clouds.request("PUT", "/_rehearsal/sold-out/all/all")
    return prod


@pytest.mark.parametrize(("options", "typed"), [("", None), ("", ["n"]), ("--yes --dry-run", None)])
def test_a_dead_node_leaves_dns_only_with_consent(
    sold_out: FakeProduction, options: str, typed: list[str] | None
) -> None:
    sold_out.changes_nothing(f"rebuild {options}", typed)


def test_a_declined_rebuild_does_not_deny_that_it_has_changed_dns(prod: FakeProduction) -> None:
    prod.lose("honeydue-2")
    assert prod.ops("rebuild", typed=["y", "n"]) == 4
    assert prod.ops("rebuild", typed=["n"]) == 1
    assert "Nothing was changed" in prod.output

    prod.crash("honeydue-3")
    prod.ops(f"{UNATTENDED} --new-keys")
    assert "no longer sends users" in prod.output
    assert "nothing was changed" not in prod.output.lower()


def paste_the_first_alternative(prod: FakeProduction) -> None:
    line = next(line for line in prod.output.splitlines() if " a month" in line)
    settings = re.findall(r"config set --path '([^']+)' (\S+)", line)
    assert settings, line
    for path, value in settings:
        nodes = prod.setting("honeydue:cluster.nodes") or []
        if f"[{len(nodes)}]" in path:  # Pulumi appends to a list, but leaves no gaps.
            prod.edit({"honeydue:cluster.nodes": [*nodes, {}]})
        prod.edit({path: value})


@pytest.mark.simulation
@pytest.mark.parametrize("is_listed", [True, False], ids=["listed nodes", "default nodes"])
@pytest.mark.parametrize(
    ("unavailable", "order"), [("cx33/all", "cx43 in nbg1"), ("all/nbg1", "cx33 in fsn1")]
)
def test_a_sold_out_server_comes_with_the_setting_for_an_available_one(
    prod: FakeProduction, unavailable: str, order: str, is_listed: bool
) -> None:
    if not is_listed:
        prod.edit({"honeydue:cluster": None})
    prod.lose("honeydue-2")
    prod.clouds.request("PUT", f"/_rehearsal/sold-out/{unavailable}")
    prod.ops("rebuild --dry-run")

    paste_the_first_alternative(prod)

    assert prod.ops("rebuild --yes") == 0
    assert f"honeydue-2 ({order})" in prod.output
    assert "unavailable" not in prod.output


def test_each_sold_out_type_has_its_own_list_of_alternatives(prod: FakeProduction) -> None:
    prod.edit({"honeydue:cluster.nodes[0].serverType": "cx43"})
    prod.lose("honeydue-1", "honeydue-2")
    for server_type in ("cx33", "cx43"):
        prod.clouds.request("PUT", f"/_rehearsal/sold-out/{server_type}/all")
    prod.ops("rebuild --yes --stack prod")
    headings = re.findall(r"to order another for (\S+), set one of these", prod.output)
    assert sorted(headings) == ["honeydue-1", "honeydue-2"]


def test_a_failed_order_comes_with_alternatives_although_it_was_listed_as_available(
    prod: FakeProduction,
) -> None:
    prod.lose("honeydue-2")
    prod.pulumi.during_update = mock.Mock(side_effect=OpsError("resource_unavailable"))
    prod.pulumi.failing_urn = urn(SERVER, "honeydue-2")
    assert prod.ops("rebuild --yes") == 4
    assert "'honeydue:cluster.nodes[1].serverType' cx43" in prod.output.partition("error:")[2]


def test_nothing_is_erased_for_a_server_type_that_does_not_exist(prod: FakeProduction) -> None:
    prod.lose("honeydue-1", "honeydue-2")
    prod.park("honeydue-1", "honeydue-2")
    prod.edit({"honeydue:cluster.nodes[0].serverType": "cx99"})
    prod.refuses(ERASING, "Hetzner does not offer cx99 in nbg1")


def test_a_dry_run_warns_if_a_lost_server_could_not_be_replaced(prod: FakeProduction) -> None:
    prod.clouds.request("PUT", "/_rehearsal/sold-out/cx33/all")
    assert prod.ops("rebuild --dry-run") == 0
    assert "cx33 in nbg1 is listed as unavailable" in prod.output


def test_a_blocked_rebuild_starts_no_server_of_a_cluster_that_it_would_discard(
    sold_out: FakeProduction,
) -> None:
    sold_out.power_off("honeydue-3")
    assert sold_out.ops(f"{UNATTENDED} --new-keys") == 4
    assert (sold_out.events, sold_out.in_dns()) == ([], ["honeydue-1"])


def test_dns_is_not_emptied_if_every_server_is_lost(sold_out: FakeProduction) -> None:
    sold_out.lose("honeydue-1", "honeydue-3")
    sold_out.ops(UNATTENDED)
    assert sold_out.in_dns() == NODES


def test_the_last_server_is_not_stopped_for_an_order_that_may_fail(
    sold_out: FakeProduction,
) -> None:
    sold_out.lose("honeydue-1")
    sold_out.park("honeydue-1", "honeydue-2")
    sold_out.refuses(UNATTENDED, "DANGER: cx33 in nbg1 is listed as unavailable")


# Addresses and settings


def test_only_the_addresses_of_a_relocated_node_are_released(prod: FakeProduction) -> None:
    prod.lose("honeydue-2")
    before = prod.all("primary_ips")
    stuck = before["honeydue-2-ipv6"]["id"]
    inject(prod.clouds.hetzner, Fault("status", "DELETE", f"/primary_ips/{stuck}"))

    prod.edit({"honeydue:cluster.nodes[1].location": "fsn1"})
    assert prod.ops("rebuild --yes") == 0

    after = prod.all("primary_ips")
    assert before.keys() - after.keys() == {"honeydue-2-ipv4", "honeydue-2-ipv6"}
    assert [after[name]["id"] for name in after.keys() - before.keys()] == [stuck]
    assert forgotten(prod) == {"honeydue-2", "honeydue-2-ipv4", "honeydue-2-ipv6"}
    assert (prod.events, reinstalls(prod)) == ([], False)


def test_no_address_is_released_while_dns_cannot_follow(prod: FakeProduction) -> None:
    prod.lose("honeydue-2")
    del prod.network.apps[CLOUDFLARE]
    prod.edit({"honeydue:cluster.nodes[1].location": "fsn1"})
    prod.refuses("rebuild --yes", "failed: Cloudflare")


def test_a_rebuild_restores_the_deployed_release_and_keeps_the_operators_edits(
    prod: FakeProduction,
) -> None:
    digests = deployed("aaaaaaa").releases[1].digests
    other_build = dict.fromkeys(digests, f"sha256:{0:064}")
    prod.edit({"honeydue:release": "bbbbbbb", "honeydue:images": other_build})
    file = prod.file.read_text()

    assert prod.ops("rebuild --yes") == 0

    (update,) = prod.pulumi.updates
    assert update.operation == Rebuild()
    assert update.config["honeydue:images"] == digests
    assert prod.file.read_text() == file


def test_the_firewall_admits_a_new_machine_only_after_consent(prod: FakeProduction) -> None:
    prod.change_address("192.0.2.9")
    prod.refuses("rebuild --yes", "ops allow-ip")

    assert prod.ops("allow-ip --yes") == prod.ops("rebuild --yes") == 0

    allowed = [f"{OWN_ADDRESS}/32", "192.0.2.9/32"]
    assert prod.pulumi.updates[0].config["honeydue:operator"]["apiCidrs"] == allowed
    assert (prod.events, reinstalls(prod)) == ([], False), "the cluster was only out of reach"


def test_a_manual_change_that_the_firewall_has_hidden_is_not_reverted_unasked(
    prod: FakeProduction,
) -> None:
    deleted = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "api"}}
    prod.pulumi.resources.append(resource("kubernetes:apps/v1:Deployment", "api", deleted))
    prod.edit({"honeydue:services.api.replicas": 3})
    prod.change_address("192.0.2.9")
    prod.refuses("rebuild --from-file --yes", "ops allow-ip")

    assert prod.ops("allow-ip --yes") == 0

    prod.refuses("rebuild --from-file --yes", "--allow-danger")


def test_erasing_a_serving_cluster_needs_consent_and_a_dry_run_does_not(
    prod: FakeProduction,
) -> None:
    prod.refuses(f"{UNATTENDED} --new-keys", "this cluster is serving users")
    assert "backend:" not in prod.output
    assert prod.changes_nothing("rebuild --new-keys --dry-run") == 0
    assert "ops rebuild --new-keys --allow-danger" in prod.output

    prod.pulumi.resources.clear()
    prod.refuses(UNATTENDED, "this cluster is serving users")
    assert re.search("(?s)right backend: .*whoami.*--allow-danger", prod.output)

    prod.network.apps[HOST] = Page(status=403, headers={"cf-mitigated": "challenge"})
    prod.refuses(UNATTENDED, "this cluster is serving users")


def test_the_advice_resumes_an_interrupted_erasure(prod: FakeProduction) -> None:
    recover = prod.pulumi.during_update
    prod.pulumi.during_update = mock.Mock(side_effect=OpsError("lost"))
    assert prod.ops(f"{ERASING} --new-keys") == 4
    prod.network.apps[HOST] = Page(status=522)  # The servers are off.

    def serve() -> None:
        recover()
        prod.network.apps[HOST] = Page("healthy")

    prod.pulumi.during_update = serve
    command = re.findall("ops (rebuild.*)", prod.findings()[0]["fix"])[0]

    assert prod.ops(command, typed=["prod"]) == 0
    assert outage.is_rebuild_unfinished(prod.pulumi.updates[-1].resources)
