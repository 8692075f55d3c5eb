"""Test that only a switch, or a rebuild with consent, undoes a switch (invariant 33)."""

from __future__ import annotations

import re

import pytest

from honeydue.config.operation import Deploy
from honeydue.errors import OpsError
from ops.cluster.observed import Observed
from tests.support.fake_production import NODES, REGISTRY, FakeProduction
from tests.support.fake_switch import GOOD, Damaged
from tests.support.releases import End

SWITCH = f"database switch restored {GOOD} --yes"
REBUILD = "rebuild --yes --stack prod"
LEFT = "this would return to db.vendor.net:5432/"
UNFINISHED = "a database switch is unfinished"
NAME = "database.name"


@pytest.fixture
def damaged(prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> Damaged:
    monkeypatch.chdir(prod.folder)
    return Damaged(prod)


def end_the_switch(prod: FakeProduction, damaged: Damaged, end: End, line: str = SWITCH) -> None:
    damaged.program.ends["aaaaaaa"] = end
    assert prod.ops(line) == 4
    damaged.program.ends.clear()


def lose_the_cluster(prod: FakeProduction, damaged: Damaged) -> None:
    prod.lose(*NODES)
    del prod.cluster.others["configmaps/database-switch"]
    prod.network.kubernetes, respond = prod.cluster.respond, prod.network.kubernetes
    deploy = damaged.program.meanwhile

    def recover() -> None:
        prod._recover()
        prod.network.kubernetes, damaged.program.meanwhile = respond, deploy

    damaged.program.meanwhile = recover


def plan_pulumi_up(prod: FakeProduction) -> None:
    Observed.of(prod.stack).plan(prod.stack, Deploy())


def paste(prod: FakeProduction, pattern: str, text: str = "") -> int:
    return prod.ops(re.findall(f"ops ({pattern}.*)", text or prod.output)[0] + " --yes")


def test_no_rollback_crosses_a_switch(prod: FakeProduction, damaged: Damaged) -> None:
    assert prod.ops(SWITCH) == 0
    for command in ("rollback", "rollback 2", "rollback 3"):
        prod.refuses(f"{command} --yes --allow-danger", LEFT + "app")
        assert not re.search("--allow-danger|--code-only", prod.output)
    prod.refuses("rollback --code-only --yes", "already running")
    assert "ops rollback 2" not in prod.output
    assert prod.ops("deploy ccccccc --yes") == 0
    prod.refuses("rollback 2 --yes", LEFT)
    assert paste(prod, "rollback 2 --code-only") == 0
    assert (damaged.program.running(NAME), damaged.program.running()) == ("restored", "aaaaaaa")


def test_a_stale_stack_file_is_refused_and_can_be_rewritten(
    prod: FakeProduction, damaged: Damaged, monkeypatch: pytest.MonkeyPatch
) -> None:
    stale = prod.file.read_text()
    assert prod.ops(SWITCH) == 0
    prod.file.write_text(stale)
    with monkeypatch.context() as ci:
        ci.setenv("GITHUB_ACTIONS", "true")
        prod.refuses("deploy ccccccc --yes --allow-danger", "commit and push the stack file")
        assert "Accept the changes" not in prod.output
    with pytest.raises(OpsError, match=LEFT):
        plan_pulumi_up(prod)
    prod.refuses("deploy ccccccc --yes", LEFT)

    assert paste(prod, "rollback") == 0

    assert damaged.program.is_in_sync()
    assert len(prod.stack.history().revisions) == 4
    assert prod.ops("deploy ccccccc --yes") == 0


def test_a_second_switch_and_a_switch_back_each_leave_every_other_database(
    prod: FakeProduction, damaged: Damaged
) -> None:
    damaged.has_tables["db.vendor.net/second"] = True
    assert prod.ops(SWITCH) == 0
    assert prod.ops(f"database switch second {GOOD} --yes") == 0
    for number, name in ((2, "app"), (4, "restored")):
        prod.refuses(f"rollback {number} --yes --allow-danger", LEFT + name)
    assert prod.ops("database switch app 3 --yes --allow-danger") == 0
    prod.refuses("rollback 5 --yes --allow-danger", LEFT + "second")
    assert prod.ops("rollback 2 --yes") == 0


def test_an_address_that_was_edited_by_hand_is_only_dangerous(
    prod: FakeProduction, damaged: Damaged
) -> None:
    assert prod.ops(SWITCH) == 0
    damaged.program.up({"database.host": "pool.vendor.net"})
    prod.refuses("rollback --yes", "DANGER: the database will change")
    assert prod.ops("rollback --yes --allow-danger") == 0


@pytest.mark.parametrize("has_record", [True, False])
def test_only_a_switch_follows_a_killed_one(
    prod: FakeProduction, damaged: Damaged, has_record: bool
) -> None:
    end_the_switch(prod, damaged, "is killed")
    if not has_record:
        del prod.cluster.others["configmaps/database-switch"]
    with pytest.raises(OpsError, match=UNFINISHED):
        plan_pulumi_up(prod)
    for command in ("deploy ccccccc", "rollback", "rollback 2 --code-only", "repair"):
        prod.refuses(f"{command} --yes --allow-danger", UNFINISHED)
    assert paste(prod, "database switch") == 0
    assert damaged.program.running(NAME) == "restored"


def test_a_rebuild_abandons_a_killed_switch_only_with_consent_and_it_can_be_repeated(
    prod: FakeProduction, damaged: Damaged
) -> None:
    end_the_switch(prod, damaged, "is killed")
    lose_the_cluster(prod, damaged)
    prod.refuses(REBUILD, "the unfinished switch to db.vendor.net:5432/restored will be abandoned")

    assert prod.ops(f"{REBUILD} --allow-danger") == 0

    plan_pulumi_up(prod)
    assert paste(prod, "database switch", prod.output.partition("Rerun it now")[2]) == 0
    assert damaged.program.running(NAME) == "restored"
    prod.refuses("deploy bbbbbbb --yes", "It will migrate the restored data")


def test_a_failed_switch_can_return_without_its_database_and_without_the_registry(
    prod: FakeProduction, damaged: Damaged
) -> None:
    end_the_switch(prod, damaged, "fails")
    del damaged.has_tables["db.vendor.net/restored"], prod.network.apps[REGISTRY]
    prod.refuses("rollback --yes --allow-danger", UNFINISHED)
    assert paste(prod, "database switch app") == 0
    assert damaged.program.running(NAME) == "app"
    assert prod.ops("rollback --yes") == 0


def test_a_rebuild_onto_the_new_database_abandons_the_later_code_too(
    prod: FakeProduction, damaged: Damaged
) -> None:
    end_the_switch(prod, damaged, "is killed")
    lose_the_cluster(prod, damaged)
    damaged.program.edit({NAME: "restored", "release": "aaaaaaa"})
    assert prod.ops(f"{REBUILD} --from-file --allow-danger") == 0
    prod.refuses("rollback --yes", LEFT + "app")
    assert "--code-only" not in prod.output
    prod.refuses("deploy bbbbbbb --yes", "It will migrate the restored data")


def test_a_refused_rebuild_of_a_stale_file_offers_no_deploy(
    prod: FakeProduction, damaged: Damaged
) -> None:
    stale = prod.file.read_text()
    assert prod.ops(SWITCH) == 0
    prod.file.write_text(stale)
    prod.refuses(f"{REBUILD} --from-file", "the database will change")
    assert "ops deploy" not in prod.output
    assert "without --from-file" in prod.output
    assert prod.ops(REBUILD) == 0
    assert damaged.program.running(NAME) == "restored"


def test_conflict_markers_during_a_switch_are_resolved_by_the_switch(
    prod: FakeProduction, damaged: Damaged
) -> None:
    end_the_switch(prod, damaged, "is killed", f"{SWITCH} --keep-redis")
    prod.file.write_text("<<<<<<< HEAD: {\n=======\n>>>>>>> main\n")
    prod.refuses("deploy ccccccc --yes", f"ops database switch restored {GOOD} --keep-redis")


def test_a_switch_is_resumed_on_its_own_server_whichever_the_stack_file_has(
    prod: FakeProduction, damaged: Damaged
) -> None:
    committed = prod.file.read_text()
    damaged.has_tables["new.vendor.net/app"] = True
    damaged.program.edit({"database.host": "new.vendor.net"})
    end_the_switch(prod, damaged, "is killed", f"database switch app {GOOD} --yes")
    prod.file.write_text(committed)
    prod.refuses("rollback --yes", UNFINISHED)
    assert paste(prod, "database switch") == 0
    assert damaged.program.running("database.host") == "new.vendor.net"
