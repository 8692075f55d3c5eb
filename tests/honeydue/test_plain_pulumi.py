"""Test what only plain Pulumi has: the outputs, the operator's resources, and a lost state."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from typing import Any, Final

import pulumi
import pytest
from pulumi_cloudflare import DnsRecord
from pulumi_kubernetes.core import v1 as core

from honeydue import program
from honeydue.clients.pulumi.state import OWN_LIST, ROOT, State, Type
from honeydue.config.operation import ALLOW_DANGER
from honeydue.errors import OpsError
from honeydue.release.history.store import STASH
from honeydue.release.preflight.lost_state import refuse_a_lost_state
from rehearsal.clouds.cloudflare import FakeCloudflare
from rehearsal.clouds.cloudflare.records import normalise
from tests.support import own_resources, sample
from tests.support.hetzner_cloud import Running
from tests.support.program import cluster_with, rerun, run
from tests.support.provider_outputs import vendor
from tests.support.recording import Recorded, Recording
from tests.support.state import entry

pytestmark = pytest.mark.usefixtures("vendors")

NEW_VARIABLE: Final = sample.env("EMAIL_PORT", "2525")
NEW_HOST: Final = sample.config("services.admin.hosts", ["admin", "staff"])
MAIL: Final = {"mail:server": "mx.example.net", "mail:spf": "v=spf1 -all"}


@pytest.fixture
def saved(monkeypatch: pytest.MonkeyPatch) -> list[dict[str, Any]]:
    """The stack outputs that the engine has received, even from a run that fails."""
    received: list[dict[str, Any]] = []
    monkeypatch.setattr("tests.support.recording.on_stack_outputs", received.append)
    return received


def paste(code: str) -> Callable[[], None]:
    """Return the program of a `__main__.py` that has the page's settings."""

    def main() -> None:
        pulumi.runtime.set_all_config(MAIL)
        exec(code, {})

    return main


# The outputs


def test_the_outputs_name_the_release_and_its_urls(monkeypatch: pytest.MonkeyPatch) -> None:
    commit = sample.CONFIG["release"]
    assert run().exports["release"] == f"revision 1 ({commit})"
    assert rerun(monkeypatch, state=run()).exports == run().exports

    exports = rerun(monkeypatch, NEW_HOST, state=run()).exports
    assert exports["release"] == f"revision 2 ({commit})"
    added = set(exports["urls"].split()) - set(run().exports["urls"].split())
    assert added == {"https://staff.myhoneydue.com"}


@pytest.mark.parametrize("is_the_first", [False, True])
def test_a_failed_deploy_saves_the_kubeconfig_and_the_last_good_release(
    monkeypatch: pytest.MonkeyPatch, saved: list[dict[str, Any]], is_the_first: bool
) -> None:
    state = () if is_the_first else run()
    saved.clear()
    with pytest.raises(OpsError):
        rerun(monkeypatch, NEW_VARIABLE, state=state, cluster=cluster_with(state, api="crashes"))
    assert saved[-1]["adminKubeconfig"]
    assert saved[-1]["release"] == ("none" if is_the_first else run().exports["release"])


# The operator's own resources


def test_the_pages_records_are_applied_after_the_deploy(monkeypatch: pytest.MonkeyPatch) -> None:
    done = rerun(monkeypatch, NEW_VARIABLE, state=run(), main=paste(own_resources.MAIN))

    names = [resource.name for resource in done]
    assert names.index("log") < min(names.index("mx"), names.index("spf"))
    mx, spf = done.named("mx"), done.named("spf")
    assert (mx.inputs["name"], mx.inputs["content"]) == ("myhoneydue.com", "mx.example.net")
    assert spf.inputs["content"] == '"v=spf1 -all"'
    assert mx.provider.startswith(done.named("cloudflare").urn)
    assert done.one(OWN_LIST).outputs["declared"] == [f"{mx.type}::mx", f"{mx.type}::spf"]


def test_the_pages_import_names_the_zone_and_the_record(monkeypatch: pytest.MonkeyPatch) -> None:
    main = paste(own_resources.main_that_imports("abc"))
    requests = rerun(monkeypatch, main=main, preview=True).requests
    imports = {
        request["name"]: request["importId"] for request in requests if "importId" in request
    }
    assert imports == {"mx": f"{sample.CONFIG['dns']['zoneId']}/abc"}


def test_a_resource_that_fails_leaves_the_release_deployed_even_without_our_options(
    monkeypatch: pytest.MonkeyPatch, saved: list[dict[str, Any]]
) -> None:
    def declare(_: program.Production) -> None:
        pulumi.export("tools", core.Namespace("tools", metadata={"name": "tools"}).id)

    def refuse(resource: Recorded) -> Mapping[str, Any]:
        if resource.name == "tools":
            raise ValueError("forbidden")
        return vendor(resource)

    state = run()
    with pytest.raises(Exception, match="forbidden"):
        rerun(
            monkeypatch,
            NEW_VARIABLE,
            state=state,
            outputs=refuse,
            main=lambda: program.main(declare),
        )
    assert saved[-1]["release"].startswith("revision 2")


@pytest.mark.parametrize("use", ["input", "nothing"])
def test_an_early_error_in_a_callback_does_not_stop_the_release(
    monkeypatch: pytest.MonkeyPatch, saved: list[dict[str, Any]], use: str
) -> None:
    def declare(production: program.Production) -> None:
        failed = production.ipv4["honeydue-1"].apply(int)
        if use == "input":
            core.Namespace("tools", metadata={"name": failed}, opts=production.options)

    state = run()
    with pytest.raises(ValueError, match="invalid literal"):
        rerun(monkeypatch, NEW_VARIABLE, state=state, main=lambda: program.main(declare))
    assert saved[-1]["release"].startswith("revision 2")


def test_their_outputs_follow_the_release_because_the_sdk_stops_at_one_that_fails(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def main() -> None:
        program.main(lambda _: pulumi.export("theirs", "1"))

    names = list(rerun(monkeypatch, state=run(), main=main).exports)
    assert names.index("release") < names.index("theirs")


def test_an_error_in_the_function_changes_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    applied: list[Recorded] = []

    def note(resource: Recorded) -> Mapping[str, Any]:
        applied.append(resource)
        return vendor(resource)

    main = paste(own_resources.MAIN.replace("production.zone,", "production.domain,"))
    with pytest.raises(AttributeError):
        rerun(monkeypatch, NEW_VARIABLE, state=run(), outputs=note, main=main)
    assert [resource.name for resource in applied if resource.custom] == []


@pytest.mark.parametrize(
    ("stack", "is_called"), [("rehearsal-prod", True), ("staging", False), ("trial", False)]
)
def test_a_stack_that_shares_the_zone_gets_none(
    monkeypatch: pytest.MonkeyPatch, stack: str, is_called: bool
) -> None:
    calls: list[program.Production] = []
    rerun(monkeypatch, stack=stack, preview=True, main=lambda: program.main(calls.append))
    assert bool(calls) == is_called


def test_they_do_not_depend_on_an_address_that_ops_may_delete(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def declare(production: program.Production) -> None:
        data = {"v4": production.ipv4["honeydue-1"], "v6": production.ipv6["honeydue-1"]}
        core.ConfigMap(
            "addresses", metadata={"name": "addresses"}, data=data, opts=production.options
        )

    done = rerun(monkeypatch, state=run(), main=lambda: program.main(declare))
    own = done.one("ConfigMap", "addresses")
    assert done.exports["nodes"].startswith("honeydue-1 {v4} {v6},".format(**own.inputs["data"]))
    assert own.depends_on == set()
    assert "annotations" not in own.inputs["metadata"], "as ours, it could count as left behind"


def with_own(*types_and_names: str) -> Recording:
    """Return the state of a first deploy, with more resources at the top level."""
    added = []
    for type_and_name in types_and_names:
        urn = f"urn:pulumi:prod::honeydue::{type_and_name}"
        fields = {"urn": urn, "type": "acme:index:Thing", "inputs": {}, "outputs": {}}
        added.append(Recorded(**vars(run().named("cloudflare")) | fields))
    return Recording([*run(), *added])


def test_dropping_one_needs_consent(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(OpsError, match="your own DnsRecord mx will be deleted"):
        rerun(monkeypatch, state=with_own(f"{Type.DNS_RECORD}::mx"))


def test_a_clone_without_their_code_is_first_told_to_get_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with pytest.raises(OpsError) as refusal:
        rerun(monkeypatch, state=with_own(f"{Type.DNS_RECORD}::mx", f"{Type.DNS_RECORD}::spf"))
    pull, forget, _ = (step.command for step in refusal.value.fix)
    assert pull == "git pull --autostash"
    assert forget == "see docs/advanced/extras.md#remove-a-resource"


def test_what_no_code_has_to_declare_is_not_dropped(monkeypatch: pytest.MonkeyPatch) -> None:
    class Chart(pulumi.ComponentResource):
        __module__ = "pulumi_kubernetes.helm.v4.Chart"

    chart = "kubernetes:helm.sh/v4:Chart"
    state = with_own(
        "pulumi:providers:aws::default_7_0_0",
        f"{OWN_LIST}::own-resources",
        f"{chart}::tool",
        f"{chart}$kubernetes:core/v1:ConfigMap::tool:settings",
    )

    def declare(production: program.Production) -> None:
        Chart(chart, "tool", opts=production.options)

    assert rerun(monkeypatch, state=state, main=lambda: program.main(declare)).one(chart)


# Imports

ZONE_ID: Final = sample.CONFIG["dns"]["zoneId"]
MX: Final = f"urn:pulumi:prod::honeydue::{Type.DNS_RECORD}::mx"


def with_the_record(urn: str = MX, type_: str = Type.DNS_RECORD, **inputs: str) -> Recording:
    """Return a state in which Pulumi has created a record. Cloudflare's ID has no zone."""
    fields = {"urn": urn, "type": type_, "inputs": {"zoneId": ZONE_ID} | inputs}
    fields["outputs"] = {"id": "abc"}
    return Recording([*run(), Recorded(**vars(run().named("cloudflare")) | fields)])


def imports_of(
    monkeypatch: pytest.MonkeyPatch, state: Recording, *records: tuple[str, str, dict[str, Any]]
) -> dict[str, str]:
    """Deploy records with a name, an ID to import and options. Return what Pulumi imports."""

    def declare(production: program.Production) -> None:
        for name, record_id, more in records:
            options = pulumi.ResourceOptions(import_=f"{ZONE_ID}/{record_id}", **more)
            inputs = {"zone_id": ZONE_ID, "name": "@", "type": "MX", "ttl": 1}
            DnsRecord(name, **inputs, opts=production.options.merge(options))

    requests = rerun(monkeypatch, state=state, main=lambda: program.main(declare)).requests
    return {request["name"]: request["importId"] for request in requests if "importId" in request}


@pytest.mark.parametrize(
    ("name", "options"),
    [("mx", {}), ("mail", {"aliases": [MX]}), ("mail", {"aliases": [pulumi.Alias(name="mx")]})],
    ids=["its own name", "the advised alias", "an alias by name"],
)
def test_a_record_that_the_state_has_is_not_imported_over_itself(
    monkeypatch: pytest.MonkeyPatch, name: str, options: dict[str, Any]
) -> None:
    assert imports_of(monkeypatch, with_the_record(), (name, "abc", options)) == {}


def test_another_record_is_still_imported(monkeypatch: pytest.MonkeyPatch) -> None:
    imports = imports_of(monkeypatch, with_the_record(), ("mx", "new", {}))
    assert imports == {"mx": f"{ZONE_ID}/new"}


@pytest.mark.parametrize("other", [{"type_": Type.ZONE_SETTING}, {"zoneId": "another-zone"}])
def test_an_equal_id_of_another_type_or_zone_is_no_obstacle(
    monkeypatch: pytest.MonkeyPatch, other: dict[str, str]
) -> None:
    monkeypatch.setenv(ALLOW_DANGER, "1")
    imports = imports_of(monkeypatch, with_the_record(**other), ("mail", "abc", {}))
    assert imports == {"mail": f"{ZONE_ID}/abc"}


@pytest.mark.parametrize(
    ("urn", "name", "options"),
    [
        (MX, "mail", {}),
        (MX, "mail", {"aliases": [pulumi.Alias(name="xm")]}),
        (MX.replace("::cloudflare", "::acme:index:Mail$cloudflare"), "mx", {}),
    ],
    ids=["renamed", "a mistyped alias", "moved out of a component"],
)
def test_importing_a_record_under_a_second_urn_is_refused_even_with_consent(
    monkeypatch: pytest.MonkeyPatch, urn: str, name: str, options: dict[str, Any]
) -> None:
    monkeypatch.setenv(ALLOW_DANGER, "1")
    with pytest.raises(OpsError, match=re.escape(f'aliases=["{urn}"]')):
        imports_of(monkeypatch, with_the_record(urn), (name, "abc", options))


def test_two_resources_cannot_import_one_record(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(OpsError, match="mx and spf both import"):
        imports_of(monkeypatch, run(), ("mx", "abc", {}), ("spf", "abc", {}))


def test_a_record_of_production_cannot_be_imported(monkeypatch: pytest.MonkeyPatch) -> None:
    ours = run().all(Type.DNS_RECORD)[0]  # The state has its name as its ID.
    with pytest.raises(OpsError, match="is a part of production"):
        imports_of(monkeypatch, run(), ("mx", ours.name, {}))


# The diff


def test_the_history_is_hidden_from_a_diff() -> None:
    stashes = {
        request["name"]: request.get("hideDiffs")
        for request in run().requests
        if request.get("type") == STASH and request["name"] != "infrastructure"
    }
    assert stashes["log"] == ["input", "output"]
    assert all(stashes.values())


def test_no_object_has_an_annotation_that_pulumi_prints_as_many_lines() -> None:
    for resource in run(sample.EVERYTHING):
        for name, text in resource.inputs.get("metadata", {}).get("annotations", {}).items():
            if text.startswith("{"):
                assert len(json.dumps(json.loads(text), indent=1).splitlines()) < 10, name


# A lost state


def create_an_address(hetzner: Running, name: str, stack: str = "prod") -> None:
    labels = {**sample.settings().labels, "stack": stack}
    body = {"name": name, "type": "ipv4", "location": "fsn1", "labels": labels}
    status, response = hetzner.request("POST", "/primary_ips", body)
    assert status == 201, response


@pytest.mark.parametrize("preview", [True, False])
def test_after_a_lost_state_nothing_is_created(
    hetzner: Running, monkeypatch: pytest.MonkeyPatch, preview: bool
) -> None:
    create_an_address(hetzner, "honeydue-2-ipv4")
    applied: list[Recorded] = []
    with pytest.raises(OpsError, match=r"(?s)for honeydue-2,.*pulumi login.*ops rebuild"):
        rerun(monkeypatch, preview=preview, outputs=lambda new: applied.append(new) or {})
    assert applied == []


def test_the_live_records_are_not_called_left_over_before_that_refusal(
    hetzner: Running, cloudflare: FakeCloudflare, monkeypatch: pytest.MonkeyPatch
) -> None:
    create_an_address(hetzner, "honeydue-2-ipv4")
    record = run().all(Type.DNS_RECORD)[0].inputs
    with cloudflare.app.store.transaction() as state:
        state["records"]["1"] = {"id": "1", **normalise(record, "myhoneydue.com")}
    warnings: list[str] = []
    monkeypatch.setattr(pulumi.log, "warn", warnings.append)
    with pytest.raises(OpsError, match="ops rebuild"):
        rerun(monkeypatch)
    assert warnings == []


ADDRESS: Final = entry(Type.PRIMARY_IP, "honeydue-1-ipv4")


@pytest.mark.parametrize(
    "state",
    [
        State([entry(ROOT, "prod"), ADDRESS]),
        State(pending={ADDRESS["urn"]: Type.PRIMARY_IP}),
        State([entry(Type.PRIVATE_KEY, "cluster-ca")]),
    ],
    ids=["before its keys", "while it created the address", "after its keys"],
)
def test_an_interrupted_first_run_is_no_lost_state(hetzner: Running, state: State) -> None:
    create_an_address(hetzner, "honeydue-1-ipv4")
    with pytest.raises(OpsError):
        refuse_a_lost_state(State(), sample.settings())
    refuse_a_lost_state(state, sample.settings())


def test_other_addresses_do_not_block_a_first_run(
    hetzner: Running, monkeypatch: pytest.MonkeyPatch
) -> None:
    create_an_address(hetzner, "honeydue-staging-1-ipv4", "staging")
    create_an_address(hetzner, "retired-7")
    assert rerun(monkeypatch, preview=True).all(Type.PRIMARY_IP)
