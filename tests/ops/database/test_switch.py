"""Test `ops database switch`. The fake checks invariant 27 at each deploy."""

from __future__ import annotations

import re
import secrets
from collections.abc import Callable

import pytest
from lightkube.resources.apps_v1 import Deployment, ReplicaSet
from lightkube.resources.batch_v1 import CronJob, Job
from werkzeug.wrappers import Response

from honeydue.application.annotations import CHANGED_BY
from honeydue.errors import OpsError
from honeydue.images.request import BuildRequest
from honeydue.kubernetes.manifests import labels
from tests.support.fake_production import REGISTRY, FakeProduction
from tests.support.fake_pulumi import resource, secure
from tests.support.fake_switch import GOOD, Damaged

SWITCH = f"database switch restored {GOOD} --yes"


class Killed(BaseException):
    pass


@pytest.fixture
def damaged(prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> Damaged:
    monkeypatch.chdir(prod.folder)
    return Damaged(prod)


def kill_at(
    prod: FakeProduction, damaged: Damaged, event: str, count: int = 1, command: str = SWITCH
) -> None:
    def kill(_: str) -> None:
        if damaged.events.count(event) == count:
            damaged.on_event = lambda _: None
            raise Killed

    damaged.on_event = kill
    with pytest.raises(Killed):
        prod.ops(command)


def paste(prod: FakeProduction, text: str, after: str = "") -> int:
    return prod.ops(re.findall(f"{after}ops (database switch .*)", text)[0] + " --yes")


def running(prod: FakeProduction, damaged: Damaged) -> tuple[str, str]:
    assert damaged.program.is_in_sync()
    assert "configmaps/database-switch" not in prod.cluster.others
    return damaged.program.running("database.name"), damaged.program.running()


def test_the_steps_run_in_order_and_only_the_code_comes_from_the_revision(
    prod: FakeProduction, damaged: Damaged
) -> None:
    damaged.program.up({"secrets.KEY": secure("rotated-since"), "services.api.smokeTest": ["/new"]})
    damaged.program.edit({"environment.PENDING": "yes"})

    assert prod.ops("database switch restored aaaaaaa --yes") == 0

    assert damaged.events == [
        *("record", "scale", "exit", "exit", "flush", "record"),
        *("deploy", "finish", "back up restored"),
    ]
    assert prod.cluster.clock < 30
    assert running(prod, damaged) == ("restored", "aaaaaaa")
    assert damaged.program.running("secrets.KEY") == "rotated-since"
    assert damaged.program.running("environment.PENDING") == "yes"
    assert damaged.program.running("services.api.smokeTest") is None
    revision = damaged.program.history.revisions[-1]
    assert (revision.backup, revision.migrations, revision.reverted) == ("", ("api",), ())
    assert not damaged.cluster.stored(CronJob, "database-backup")["spec"].get("suspend")


@pytest.mark.parametrize(
    ("event", "count"),
    [("record", 1), ("scale", 1), ("exit", 2), ("record", 2), ("deploy", 1), ("finish", 1)],
)
def test_after_a_kill_status_advises_the_rerun_and_nothing_else_is_safe(
    prod: FakeProduction, damaged: Damaged, event: str, count: int
) -> None:
    kill_at(prod, damaged, event, count)
    for command in ("deploy --settings-only --yes", "rollback 2 --yes", "run api -- fix"):
        prod.refuses(command, f"ops database switch restored {GOOD}")
    first = prod.findings()[0]
    assert first["critical"]

    assert paste(prod, first["fix"], after="^") == 0

    assert running(prod, damaged) == ("restored", "aaaaaaa")
    assert damaged.events.count("flush") == 1
    assert damaged.events.count("deploy") == (2 if event == "deploy" else 1)


def test_a_failed_deploy_is_not_rolled_back_and_offers_the_old_database(
    prod: FakeProduction, damaged: Damaged
) -> None:
    damaged.program.ends["aaaaaaa"] = "fails"
    damaged.program.up({"release": "ccccccc"})
    assert prod.ops(SWITCH) == 4
    assert len(prod.pulumi.updates) == 1
    assert prod.setting("honeydue:database.name") == "app"

    assert paste(prod, prod.output, after="old database: ") == 0

    assert running(prod, damaged) == ("app", "ccccccc")
    assert damaged.events.count("flush") == 2
    assert not damaged.program.history.abandoned


def test_redis_is_emptied_again_if_the_old_database_was_used_since(
    prod: FakeProduction, damaged: Damaged
) -> None:
    kill_at(prod, damaged, "record", 2)
    damaged.program.ends["bbbbbbb"] = "is killed"
    damaged.program.edit({"environment.PENDING": "yes"})
    assert prod.ops("rebuild --from-file --allow-danger --yes") == 4
    assert prod.ops(SWITCH) == 0
    assert damaged.events.count("flush") == 2


def test_a_database_user_that_the_revision_did_not_have_needs_consent(
    prod: FakeProduction, damaged: Damaged
) -> None:
    billing = {"image": f"billing@sha256:{'1' * 64}", "database": {"URL": "url"}}
    damaged.program.up({"services.billing": billing})
    prod.refuses(SWITCH, "billing will run code")


@pytest.mark.parametrize(("code", "commit"), [(GOOD, "aaaaaaa"), ("3", "bbbbbbb")])
def test_a_switch_to_the_database_in_use_is_dangerous_and_then_like_any_other(
    prod: FakeProduction, damaged: Damaged, code: str, commit: str
) -> None:
    prod.refuses(f"database switch app {code} --yes", "DANGER: db.vendor.net:5432/app is already")
    assert "already finished" not in prod.output

    assert paste(prod, prod.output) == 0

    assert damaged.events[-5:] == ["flush", "record", "deploy", "finish", "back up app"]
    assert running(prod, damaged) == ("app", commit)
    assert damaged.program.history.revisions[-1].migrations == ("api",)
    prod.refuses(f"database switch app {code} --yes", "has already finished as revision 4")


@pytest.mark.parametrize("event", ["scale", "deploy", "finish"])
def test_a_killed_switch_in_place_resumes(
    prod: FakeProduction, damaged: Damaged, event: str
) -> None:
    kill_at(prod, damaged, event, command=f"database switch app {GOOD} --yes --allow-danger")
    prod.refuses("rollback 3 --yes --allow-danger", "a database switch is unfinished")
    prod.ops("rebuild --dry-run --allow-danger")
    assert ("rerun the switch" in prod.output) == (event != "finish")
    assert paste(prod, prod.findings()[0]["fix"], after="^") == 0
    assert running(prod, damaged) == ("app", "aaaaaaa")
    assert damaged.events.count("flush") == 1


@pytest.mark.parametrize("is_finished", [True, False])
def test_a_backup_with_a_stale_file_offers_each_database(
    prod: FakeProduction, damaged: Damaged, is_finished: bool
) -> None:
    stale = prod.file.read_text()
    if is_finished:
        prod.ops(SWITCH)
    else:
        kill_at(prod, damaged, "scale")
    prod.file.write_text(stale)

    prod.refuses(
        "database psql -- -c SELECT", "--database db.vendor.net:5432/restored -- -c SELECT"
    )
    prod.refuses("database backup", "another database may be in use")

    for command in re.findall("ops (database backup .*)", prod.output):
        assert prod.ops(command) == 0
    assert sorted(damaged.events[-2:]) == ["back up app", "back up restored"]


def test_a_stale_file_does_not_choose_the_server(prod: FakeProduction, damaged: Damaged) -> None:
    stale, damaged.has_tables["pg2.vendor.net/app"] = prod.file.read_text(), True
    assert prod.ops(f"database switch app {GOOD} --host pg2.vendor.net:5432 --yes") == 0
    prod.file.write_text(stale)

    prod.refuses("database psql --database copy", "--database pg2.vendor.net:5432/copy")
    prod.refuses(f"database switch app {GOOD} --yes", "pg2.vendor.net:5432/app is in use")

    assert paste(prod, prod.output, after="in use: ") == 1
    assert "DANGER: pg2.vendor.net:5432/app is already in use" in prod.output


def test_psql_names_its_database_and_opens_a_restored_one_on_another_server(
    prod: FakeProduction, damaged: Damaged
) -> None:
    damaged.has_tables["pg2.vendor.net/copy"] = True
    assert prod.ops("database psql") == 0
    assert "database: db.vendor.net:5432/app" in prod.output
    assert prod.ops("database psql --database pg2.vendor.net:5432/copy") == 0
    prod.refuses("database psql --database 10.0.0.1/copy", "--database is invalid")


@pytest.mark.parametrize(
    ("killed_at", "meanwhile"),
    [
        ("", ""),
        ("scale", "Docker stops"),
        ("deploy", "the registry fails"),
        ("scale", "the image is lost again"),
        ("deploy", "the image is lost again"),
    ],
)
def test_a_switch_uses_the_new_digest_of_a_running_commit_whose_image_was_lost(
    prod: FakeProduction,
    damaged: Damaged,
    monkeypatch: pytest.MonkeyPatch,
    killed_at: str,
    meanwhile: str,
) -> None:
    image = prod.registry / "honeydue-api/bbbbbbb"
    command = "database switch restored 3 --yes"
    built: list[str] = []

    def lose_the_image() -> None:
        image.unlink()
        prod.pulumi.resources.append(resource("command:local:Command", "release"))

    def build(request: BuildRequest) -> dict[str, object]:
        """Like a builder with a cold cache, this produces another digest each time."""
        built.append(f"sha256:{secrets.token_hex(32)}")
        image.write_text(built[-1])
        return {"images": {"api": f"{request.prefix}-api@{built[-1]}"}}

    faults: dict[str, Callable[[], object]] = {
        "Docker stops": lambda: prod.install_tool("docker", "exit 1"),
        "the registry fails": lambda: prod.network.apps.update({REGISTRY: Response(status=503)}),
        "the image is lost again": lose_the_image,
    }
    monkeypatch.setattr("honeydue.images.build.main", build)
    for tool in ("git", "docker"):
        prod.install_tool(tool, "")
    lose_the_image()
    if killed_at:
        kill_at(prod, damaged, killed_at, command=command)
        faults[meanwhile]()

    assert prod.ops(command) == 0

    assert not any(
        entry["type"].endswith(":Command") for entry in prod.pulumi.updates[-1].resources
    )
    rebuilt = built[-1]
    assert damaged.program.history.revisions[-1].images == {"api": rebuilt}
    damaged.program.meanwhile = lambda: None
    damaged.program.edit({"environment.COLOR": "red"})
    for later in ("deploy --settings-only --yes", "rollback --yes"):
        assert prod.ops(later) == 0
        assert damaged.program.history.revisions[-1].images == {"api": rebuilt}


def test_a_mistake_is_refused_before_any_service_stops(
    prod: FakeProduction, damaged: Damaged
) -> None:
    damaged.has_tables["db.vendor.net/empty"] = False
    for arguments, cause in (
        (f"typo {GOOD}", "does not exist"),
        (f"empty {GOOD}", "has no tables"),
        ("restored 9", "neither a commit nor a revision"),
        ("restored ccccccc", "must be built"),
        (f"restored {GOOD} --direct-host pg2.vendor.net", "needs both"),
    ):
        prod.refuses(f"database switch {arguments} --yes", cause)
    prod.install_tool("kubectl", "echo LOADING")
    prod.refuses(SWITCH, "LOADING")
    damaged.program.edit({"database.password": secure("a-wrong-password")})
    prod.refuses(SWITCH, "password authentication failed")
    assert damaged.events == []


def test_what_cannot_be_stopped_is_refused_with_its_remedy(
    prod: FakeProduction, damaged: Damaged
) -> None:
    damaged.cluster.add_pod("api-2", "api", "honeydue-3")
    prod.crash("honeydue-3")
    prod.refuses(SWITCH, "delete pod --force api-2")
    damaged.cluster.add_pod("api-run-1", "api.run")
    prod.refuses(SWITCH, "delete pod api-run-1")
    damaged.cluster.add(Job, "migration", metadata={"labels": labels("api-pre-deploy")})
    prod.refuses(SWITCH, "delete job migration")
    assert damaged.events == []


def test_another_server_needs_both_addresses_but_not_the_old_server(
    prod: FakeProduction, damaged: Damaged
) -> None:
    damaged.program.up({"database.directHost": "direct.vendor.net"})
    damaged.has_tables = {"pg2.vendor.net/app": True}
    command = f"database switch app {GOOD} --yes --keep-redis --host pool2.vendor.net:6432"
    prod.refuses(command, "needs both")
    command += " --direct-host pg2.vendor.net:5432"
    prod.refuses(command, "the login to pool2.vendor.net:6432/app failed")
    damaged.has_tables["pool2.vendor.net/app"] = True
    damaged.backup_ends = "Failed"

    assert prod.ops(command) == 0

    assert running(prod, damaged) == ("app", "aaaaaaa")
    assert damaged.program.history.revisions[-1].database == "pool2.vendor.net:6432/app"
    assert prod.setting("honeydue:database.directHost") == "pg2.vendor.net:5432"
    assert "flush" not in damaged.events
    assert "fix: ops database backup" in prod.output


def test_no_service_starts_until_the_operator_has_emptied_a_managed_redis(
    prod: FakeProduction, damaged: Damaged
) -> None:
    damaged.program.up({"services.api.calls": [], "secrets.REDIS_URL": secure("rediss://managed")})
    damaged.cluster.discard(Deployment, "redis")
    prod.pulumi.forget("kubernetes:apps")
    prod.refuses(SWITCH, "--keep-redis")
    assert prod.ops(SWITCH, typed=["n"]) == 4
    assert damaged.events == ["record", "scale", "exit", "exit"]
    assert prod.ops(SWITCH, typed=["y"]) == 0


def test_every_later_commit_returns_only_as_a_danger(
    prod: FakeProduction, damaged: Damaged
) -> None:
    damaged.program.up({"release": "ccccccc"})
    assert prod.ops(SWITCH) == 0
    assert "Rolled back: bbbbbbb, ccccccc" in prod.output

    for command in ("rollback", "rollback 3"):
        prod.refuses(f"{command} --yes", "this would return to")
        assert "--code-only" not in prod.output
    for command in ("deploy bbbbbbb", "rollback 4 --code-only"):
        prod.refuses(f"{command} --yes", "It will migrate the restored data")
    prod.refuses("database switch app 4 --yes", "ccccccc was rolled back")
    assert prod.ops("database switch app 4 --yes --allow-danger") == 0


@pytest.mark.parametrize(
    ("edit", "is_critical"),
    [({"database.name": "restored"}, True), ({"database.host": "pool.vendor.net"}, False)],
)
def test_status_reports_services_that_a_deploy_has_left_on_two_databases(
    prod: FakeProduction, damaged: Damaged, edit: dict[str, str], is_critical: bool
) -> None:
    def reported() -> list[bool]:
        return [found["critical"] for found in prod.findings() if "/app" in found["cause"]]

    damaged.program.up({"services.cleanup": {"extends": "api", "schedule": "0 3 * * *"}})
    damaged.program.ends["bbbbbbb"] = "is killed"
    with pytest.raises(OpsError):
        damaged.program.up(edit)
    assert not damaged.program.history.abandoned
    assert reported() == []
    about = {"labels": labels("api"), "annotations": {CHANGED_BY: "5"}}
    damaged.cluster.add(ReplicaSet, "api-new", metadata=about, spec={"replicas": 1})
    assert reported() == [is_critical]
    prod.hold_lock()
    assert reported() == []


def test_the_downtime_does_not_include_the_grace_period_of_an_earlier_deploys_pod(
    prod: FakeProduction, damaged: Damaged
) -> None:
    damaged.cluster.add_pod("api-old", "api")
    damaged.terminate("api-old", 40)
    assert prod.ops(SWITCH) == 0
    assert damaged.events[:2] == ["exit", "record"]
    assert "api-old must exit" in prod.output
