"""Test adding and removing nodes through the settings, with a fake Hetzner API."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast
from unittest import mock

import pulumi
import pytest

from honeydue.advice import format_fix
from honeydue.clients.hetzner import Hetzner, is_protected
from honeydue.clients.kubernetes.client import NAME
from honeydue.clients.pulumi.state import State
from honeydue.config.operation import Deploy, Operation, Rebuild, Rollback
from honeydue.errors import NodeError
from honeydue.local import waiting
from honeydue.production.hetzner import check_plan, join_cluster, stock
from honeydue.production.hetzner.leave_cluster import NodeRemoval
from honeydue.production.hetzner.server_plan import plan_servers
from honeydue.production.k3s.cloud_init import render
from rehearsal.clouds.hetzner import offers
from tests.support import sample
from tests.support.boots import boot
from tests.support.fake_cluster import NO_RESPONSE, FakeCluster, pod
from tests.support.hetzner_cloud import BASE, Running
from tests.support.state import entry
from tests.support.vendor_faults import Fault, inject

NODES = ("honeydue-1", "honeydue-2", "honeydue-3")
SERVER = "hcloud:index/server:Server"
KEY = ("tls:index/privateKey:PrivateKey", {"algorithm": "ECDSA"})
EMPTY = State()
DEPLOY = Deploy()


@pytest.fixture
def fake_cluster(hetzner: Running, monkeypatch: pytest.MonkeyPatch) -> FakeCluster:
    """Provide a cluster of three managers, each with a server in the fake Hetzner API."""
    for name in NODES:
        make(hetzner, name)
    monkeypatch.setattr(pulumi.log, "info", lambda *_, **__: None)
    fake_cluster = FakeCluster()
    fake_cluster.own_the_clock(monkeypatch)
    # Real resource hooks require a Pulumi engine.
    monkeypatch.setattr(pulumi, "ResourceHook", lambda _name, callback, _options: callback)
    monkeypatch.setattr(pulumi, "ResourceHookBinding", SimpleNamespace)
    return fake_cluster


def state_with(*resources: tuple[str, Any]) -> State:
    return State([entry(type_, values.get("name", ""), **values) for type_, values in resources])


def make(hetzner: Running, name: str, role: str = "manager") -> None:
    labels = sample.settings().labels | {"role": role}
    server = hetzner.request("POST", "/servers", {"name": name, "labels": labels, **BASE})[1][
        "server"
    ]
    path = f"/servers/{server['id']}/actions/change_protection"
    hetzner.request("POST", path, {"delete": True, "rebuild": True})


def client() -> Hetzner:
    return Hetzner(sample.CONFIG["hcloudToken"], optional=True)


def project() -> check_plan.Project:
    return check_plan.Project.read(client(), sample.settings().labels)


def known(value: object) -> Any:
    """Wrap the value in an Output."""
    return SimpleNamespace(future=lambda: asyncio.sleep(0, value))


def nodes(*numbers: int, **more: Any) -> sample.Change:
    return sample.config("cluster.nodes", [{"name": f"honeydue-{n}", **more} for n in numbers])


# --- preview messages ---


def test_preview_refuses_another_type_role_or_location_of_a_server(
    fake_cluster: FakeCluster,
) -> None:
    assert fake_cluster
    check_plan.refuse_changed(sample.settings().cluster, project())
    for key, value in (("serverType", "cx43"), ("location", "fsn1")):
        changed = sample.settings(sample.config(f"cluster.nodes.1.{key}", value)).cluster
        with pytest.raises(
            NodeError, match=f"the {key} of honeydue-2 cannot.*\n.*rename the node to honeydue-4"
        ):
            check_plan.refuse_changed(changed, project())


def test_each_server_that_cannot_change_is_given_a_number_of_its_own(
    fake_cluster: FakeCluster,
) -> None:
    assert fake_cluster
    larger = sample.settings(nodes(1, 2, 3, serverType="cx43")).cluster
    with pytest.raises(NodeError, match=r"(?s)honeydue-4 .*honeydue-5 .*honeydue-6 "):
        check_plan.refuse_changed(larger, project())


def test_sold_out_server_type_is_reported_with_alternatives(hetzner: Running) -> None:
    hetzner.operate("PUT", "/sold-out/cx33/nbg1")
    types = client().server_types()
    wanted = {"honeydue-4": ("cx33", "nbg1"), "honeydue-5": ("cx33", "fsn1")}
    cluster = sample.settings(nodes(1, 2, 4)).cluster
    (shortage,) = map(str, stock.find_sold_out(cluster, ["honeydue-4"], types, listed=True))
    assert "cx33 in nbg1 is listed as unavailable for honeydue-4" in shortage
    assert "15.99 a month): pulumi config set --path 'honeydue:cluster.nodes[2].server" in shortage
    assert "cx32" not in shortage, "it ends soon"
    pricing = client().pricing()
    assert check_plan.compute_monthly_cost(wanted, pricing) == pytest.approx(2 * (8.49 + 0.5))


def check(
    *changes: sample.Change, state: State, keys_known: bool, operation: Operation = DEPLOY
) -> None:
    password = SimpleNamespace(is_known=lambda: asyncio.sleep(0, keys_known))
    settings, pki = sample.settings(*changes), mock.Mock(password=password)
    plan = plan_servers(
        settings.cluster,
        state,
        replaces_lost=isinstance(operation, Rebuild),
        is_frozen=isinstance(operation, Rollback),
    )
    with mock.patch.object(pulumi, "get_stack", return_value="prod"):
        asyncio.run(check_plan.check(project(), settings, plan, pki, client()))


@pytest.mark.usefixtures("hetzner")
def test_a_lost_server_has_no_price_because_up_does_not_create_it() -> None:
    joined = ("honeydue:hetzner:Nodes", {"joined": {name: name for name in NODES[1:]}})
    state = state_with(joined, *((SERVER, {"name": name}) for name in NODES[1:]))
    with mock.patch.object(pulumi.log, "info") as info:
        check(state=state, keys_known=True)
    assert "EUR 8.99 a month" in info.call_args.args[0]


ASHBURN = sample.config("cluster.location", "ash")


def messages(*changes: sample.Change, state: State = EMPTY) -> str:
    """Return what the preview logs."""
    with mock.patch.object(pulumi, "log") as log:
        check(*changes, state=state, keys_known=True)
    return str(log.mock_calls)


@pytest.mark.usefixtures("hetzner")
def test_a_type_that_the_location_does_not_sell_is_refused_with_one_setting_for_all_nodes() -> None:
    with pytest.raises(NodeError, match=r"cx33 in ash(.|\n)* honeydue:cluster.serverType cpx31"):
        messages(ASHBURN)
    assert "EUR 190.47" in messages(ASHBURN, sample.config("cluster.serverType", "cpx31"))


def test_the_preview_names_the_accounts_limits_before_a_sixth_server(hetzner: Running) -> None:
    assert "Limits" not in messages()
    for number in (1, 2, 3):
        hetzner.request("POST", "/servers", {"name": f"old-{number}", **BASE})
    assert "docs/trial.md#hetzners-limits" in messages()


def test_a_move_names_the_accounts_limits_although_the_old_servers_are_in_another_project(
    hetzner: Running,
) -> None:
    move = sample.config("move", {"kubeconfig": "old.yaml"})
    assert "docs/trial.md#hetzners-limits" in messages(move)
    for name in NODES:
        make(hetzner, name)
    assert "Limits" not in messages(move)


def test_neither_a_sold_out_type_nor_an_existing_server_of_a_retired_one_is_refused(
    hetzner: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    hetzner.operate("PUT", "/sold-out/cx33/all")
    assert "listed as unavailable" in messages()
    hetzner.operate("DELETE", "/sold-out")
    for name in NODES:
        make(hetzner, name)
    retired = [(*row[:-1], ()) if "cx33" in row else row for row in offers._SERVER_TYPES]
    monkeypatch.setattr(offers, "_SERVER_TYPES", retired)
    added = sample.config("cluster.nodes.2", {"name": "honeydue-4", "serverType": "cx43"})
    assert "EUR 16.49" in messages(added)


@pytest.mark.parametrize("path", ["/server_types", "/pricing"])
def test_an_unreadable_list_causes_no_refusal_no_false_shortage_and_no_price(
    hetzner: Running, path: str
) -> None:
    inject(hetzner.cloud.app, Fault("status", "GET", path, status=403, code="forbidden"))
    logged = messages(ASHBURN) if path == "/server_types" else messages()
    assert "will cost" not in logged
    assert "listed as unavailable" not in logged


def test_new_keys_are_refused_when_the_cluster_exists(
    hetzner: Running,
) -> None:
    state = EMPTY
    hetzner.request("POST", "/servers", {"name": "honeydue-1", **BASE})  # an unmanaged server
    check(state=state, keys_known=False)
    make(hetzner, "honeydue-2")
    check(state=state, keys_known=True)
    with pytest.raises(NodeError, match=r"on honeydue-2,(.|\n)*fix: ops status"):
        check(state=state, keys_known=False)


def test_a_new_location_in_an_unfinished_first_run_gets_the_commands_that_apply_it(
    hetzner: Running,
) -> None:
    make(hetzner, "honeydue-2")
    address = ("hcloud:index/primaryIp:PrimaryIp", {"name": "honeydue-1-ipv4", "location": "nbg1"})
    state = state_with(KEY, address)
    check(state=state, keys_known=True)
    with pytest.raises(NodeError, match=r"config set .*nodes\[1\].location' nbg1"):
        check(sample.config("cluster.location", "fsn1"), state=state, keys_known=True)
    moved = sample.config("cluster.nodes.0.location", "fsn1")
    with pytest.raises(NodeError, match=r"location of honeydue-1 .* nbg1.*\n.*ops rebuild"):
        check(moved, state=state, keys_known=True)
    check(moved, operation=Rebuild(from_file=True), state=state, keys_known=True)


@pytest.mark.usefixtures("hetzner")
def test_a_server_that_vanished_before_it_joined_needs_a_repair() -> None:
    state = state_with(KEY, (SERVER, {"name": "honeydue-1"}))
    with pytest.raises(NodeError, match=r"honeydue-1.*\n.*ops repair"):
        check(state=state, keys_known=True)


# --- joining ---


def cluster_exists(*changes: sample.Change, state: State = EMPTY) -> bool:
    cluster = sample.settings(*changes).cluster
    return join_cluster.cluster_exists(cluster, plan_servers(cluster, state), project())


def begin(fake_cluster: FakeCluster, *changes: sample.Change, state: State = EMPTY) -> None:
    settings = sample.settings(*changes)
    plan = plan_servers(settings.cluster, state)
    outputs = known(fake_cluster.nodes()), known(fake_cluster), known(project())
    asyncio.run(
        join_cluster.check_cluster_and_remove_lost_nodes(
            settings.cluster, plan, *outputs, k3s=settings.k3s
        )
    )


@pytest.mark.usefixtures("fake_cluster")
def test_a_cluster_exists_as_long_as_another_manager_has_a_server(hetzner: Running) -> None:
    assert cluster_exists()
    for name in NODES[1:]:
        hetzner.operate("DELETE", f"/servers/{name}")
    make(hetzner, "honeydue-4", role="agent")
    assert not cluster_exists(), "so `ops rebuild` founds a new one"
    assert cluster_exists(nodes(5)), "the only manager is replaced by another one"


@pytest.mark.parametrize(
    ("resources", "exists"),
    [
        ([KEY], False),
        ([], True),  # a lost state
        ([KEY, ("honeydue:hetzner:Nodes", {"joined": {"honeydue-2": "2"}})], True),
        ([KEY, ("kubernetes:core/v1:Namespace", {})], True),
        ([KEY, ("cloudflare:index/dnsRecord:DnsRecord", {})], True),
        ([KEY, (SERVER, {"name": "honeydue-2", "userData": render(boot(1))})], True),
        ([KEY, (SERVER, {"name": "honeydue-2", "userData": render(boot(2))})], False),
    ],
)
def test_a_late_first_node_bootstraps_only_if_nothing_suggests_a_cluster(
    hetzner: Running, resources: list[Any], exists: bool
) -> None:
    make(hetzner, "honeydue-2")
    state = state_with(*resources)
    assert cluster_exists(state=state) == exists
    assert cluster_exists(nodes(5), state=state)


@pytest.mark.gate
def test_a_resumed_first_run_also_waits_for_its_old_servers(
    fake_cluster: FakeCluster,
    hetzner: Running,
) -> None:
    old = str(project().ours["honeydue-2"].id)
    with hetzner.cloud.app.store.transaction() as stored:
        stored["servers"][old]["created"] = "2026-01-01T00:00:00+00:00"
    fake_cluster.health["honeydue-2"] = NO_RESPONSE
    state = state_with(KEY)
    with pytest.raises(NodeError, match="honeydue-2: no response"):
        wait(fake_cluster, state)


def test_lost_node_is_removed_before_its_successor_joins(
    fake_cluster: FakeCluster,
    hetzner: Running,
) -> None:
    hetzner.operate("DELETE", "/servers/honeydue-2")
    state = state_with(*(("hcloud:index/server:Server", {"name": name}) for name in NODES))
    begin(fake_cluster, state=state)
    assert fake_cluster.clock == 0, "a run that creates no server does not wait for the lost one"
    begin(fake_cluster)
    assert "honeydue-2" in fake_cluster.nodes(), (
        "Hetzner may be asked with the token of another project"
    )
    fake_cluster.health["honeydue-2"] = NO_RESPONSE

    def notice() -> None:
        """Mark the node as down, as Kubernetes does 40 seconds after losing its server."""
        for condition in fake_cluster.listed["honeydue-2"]["status"]["conditions"]:
            condition["status"] = "Unknown"

    fake_cluster.later[fake_cluster.clock + 40] = notice
    begin(fake_cluster)
    assert "honeydue-2" not in fake_cluster.nodes()


def test_a_server_without_the_hook_is_not_dropped(fake_cluster: FakeCluster) -> None:
    """A server created with honeydue:protect set to false has no deletion hook."""
    begin(fake_cluster, nodes(1))
    for server in project().ours.values():
        client().protect(server, on=False)
    begin(fake_cluster)
    with pytest.raises(NodeError, match="honeydue-2 was removed from"):
        begin(fake_cluster, nodes(1))
    with pytest.raises(NodeError, match="honeydue-2 was removed from"):
        join_cluster.refuse_undrained_deletion(
            sample.settings(nodes(1)).cluster, project().ours, nodes={}
        )
    for name in NODES[1:]:
        del fake_cluster.listed[name]
    begin(fake_cluster, nodes(1))  # The nodes left the cluster before `up` was killed.


def wait(fake_cluster: FakeCluster, state: State = EMPTY) -> None:
    plan = plan_servers(sample.settings().cluster, state)
    joining = join_cluster.Joining(
        client(), plan, {name: name for name in NODES}, fake_cluster, "a.0"
    )
    asyncio.run(joining.wait(project()))


@pytest.mark.gate
def test_up_waits_for_new_servers_and_for_no_others(
    fake_cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake_cluster.health["honeydue-2"] = NO_RESPONSE
    with pytest.raises(NodeError, match=r"honeydue-2: no response(.|\n)*cloud-init-output"):
        wait(fake_cluster)
    state = state_with(("honeydue:hetzner:Nodes", {"joined": {"honeydue-2": "honeydue-2"}}))
    wait(fake_cluster, state)
    monkeypatch.setattr(join_cluster, "BOOT_SECONDS", 0)  # The servers no longer count as new.
    wait(fake_cluster)


def test_up_waits_for_the_traefik_of_a_new_node_unless_the_cluster_has_none_yet(
    fake_cluster: FakeCluster,
) -> None:
    wait(fake_cluster)
    assert fake_cluster.clock == 0
    fake_cluster.others["daemonsets/traefik"] = {"kind": "DaemonSet"}
    pods = [pod(f"traefik-{name}", name, "DaemonSet", **{NAME: "traefik"}) for name in NODES]
    fake_cluster.later = {20.0: lambda: fake_cluster.pods.extend(pods)}
    wait(fake_cluster)
    assert 20 <= fake_cluster.clock < join_cluster.TRAEFIK_SECONDS


FIRST_IS_RUNNING = state_with(
    ("honeydue:hetzner:Nodes", {"joined": {"honeydue-1": "honeydue-1"}}),
    (SERVER, {"name": "honeydue-1"}),
)


@pytest.mark.parametrize(
    ("state", "is_reachable", "rebooted", "fix"),
    [
        (EMPTY, True, ["honeydue-2"], "ops rebuild --new-keys"),
        (EMPTY, False, list(NODES), "ops rebuild --new-keys"),
        (state_with(KEY, (SERVER, {"name": "honeydue-2"})), True, [], "ops rebuild --new-keys"),
        (FIRST_IS_RUNNING, True, ["honeydue-2"], ": ops nodes replace honeydue-2 && ops repair"),
        (FIRST_IS_RUNNING, False, [], "ops status"),
    ],
)
def test_only_this_runs_servers_without_k3s_are_rebooted_and_only_once(
    fake_cluster: FakeCluster,
    hetzner: Running,
    monkeypatch: pytest.MonkeyPatch,
    *,
    state: State,
    is_reachable: bool,
    rebooted: list[str],
    fix: str,
) -> None:
    monkeypatch.setattr(waiting, "POLL_SECONDS", 100)
    del fake_cluster.listed["honeydue-2"]
    if not is_reachable:
        fake_cluster.health = dict.fromkeys(NODES, NO_RESPONSE)

    with pytest.raises(NodeError) as timeout:
        wait(fake_cluster, state)

    assert [call.args[0].name for call in hetzner.datacenter.reboot.call_args_list] == rebooted
    assert not hetzner.datacenter.rebuild.called
    assert format_fix(timeout.value.fix).splitlines()[0].endswith(fix)


# --- leaving ---


def leaving(fake_cluster: FakeCluster, *changes: sample.Change) -> Any:
    """Return the hook that Pulumi calls before deleting a server."""
    cluster = sample.settings(*changes).cluster
    hooks = NodeRemoval(cluster, client(), known(fake_cluster), known(fake_cluster.nodes())).hooks()
    (hook,) = cast(Any, hooks.before_delete)

    def leave(name: str) -> None:
        asyncio.run(hook(cast(Any, SimpleNamespace(name=name))))

    return leave


def test_a_node_leaves_and_only_then_may_its_server_be_deleted(
    fake_cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pulumi.runtime, "is_dry_run", lambda: False)
    leave = leaving(fake_cluster, nodes(1))
    for name in ("honeydue-2", "honeydue-3"):
        leave(name)
    assert list(fake_cluster.nodes()) == ["honeydue-1"]
    protected = {name: is_protected(server) for name, server in project().ours.items()}
    assert protected == {"honeydue-1": True, "honeydue-2": False, "honeydue-3": False}


def test_a_preview_refuses_to_leave_too_few_managers(
    fake_cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pulumi.runtime, "is_dry_run", lambda: True)
    leave = leaving(fake_cluster, nodes(1))
    leave("honeydue-2")
    leave("honeydue-3")
    leaving(fake_cluster, nodes(4))("honeydue-1")
    fake_cluster.health["honeydue-1"] = NO_RESPONSE
    with pytest.raises(
        NodeError, match=r"honeydue-2 cannot be removed(.|\n)*honeydue-1: no response"
    ):
        leaving(fake_cluster, nodes(1))("honeydue-2")
    assert list(fake_cluster.nodes()) == list(NODES), "nothing was changed"


def test_no_plan_replaces_a_server(fake_cluster: FakeCluster) -> None:
    with pytest.raises(NodeError, match="cannot be deleted or replaced"):
        leaving(fake_cluster)("honeydue-2")
