"""Test the SQL of `ops database switch` on a real PostgreSQL, also behind a real PgBouncer."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Final

import pytest

from rehearsal.database import Postgres
from rehearsal.tools import cache
from rehearsal.tools.binaries import SERVERS, path
from tests.support.fake_production import FakeProduction
from tests.support.fake_switch import GOOD, SWITCH, Damaged
from tests.support.pooler import pgbouncer

pytestmark = pytest.mark.gate

ROLE: Final = "app"


def psql(
    address: Mapping[str, str], login: Mapping[str, str], arguments: Sequence[str]
) -> tuple[int, str]:
    variables = {key: login[key] for key in ("PGUSER", "PGDATABASE")}
    done = subprocess.run(
        ["psql", *arguments], env={"PATH": path(), **address, **variables},
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
    )  # fmt: skip
    return done.returncode, done.stdout


def create(server: Postgres, name: str, contents: str) -> None:
    quoted = name.replace('"', '""')
    server.admin(f'CREATE DATABASE "{quoted}" OWNER {ROLE}')
    server.query(f"CREATE TABLE notes AS SELECT '{contents}' AS note", database=name, user=ROLE)


def notes_in(server: Postgres, name: str) -> str:
    return server.query("TABLE notes", database=name, user=ROLE)


@contextmanager
def session(server: Postgres, role: str, database: str) -> Iterator[subprocess.Popen[str]]:
    command = ["psql", "--no-align", "--tuples-only", f"--username={role}", database]
    with subprocess.Popen(
        command, env={"PATH": path(), **server.address}, text=True,
        stdin=subprocess.PIPE, stdout=subprocess.PIPE,
    ) as client:  # fmt: skip
        assert is_connected(client)
        yield client


def is_connected(client: subprocess.Popen[str]) -> bool:
    assert client.stdin
    assert client.stdout
    print("SELECT 1;", file=client.stdin, flush=True)
    return client.stdout.readline() == "1\n"


@pytest.fixture(scope="module")
def postgres(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Postgres]:
    cache.make(SERVERS)
    with Postgres(tmp_path_factory.mktemp("server")) as server:
        server.admin(f"CREATE ROLE {ROLE} LOGIN; CREATE ROLE metabase LOGIN")
        yield server


@pytest.fixture
def server(postgres: Postgres) -> Iterator[Postgres]:
    postgres.admin(f"ALTER ROLE {ROLE} CREATEDB")
    postgres.admin("GRANT CONNECT ON DATABASE postgres, template1 TO PUBLIC")
    create(postgres, "app", "damaged")
    create(postgres, "restored", "restored")
    yield postgres
    ours = "SELECT quote_ident(datname) FROM pg_database WHERE datname !~ '^(template|postgres)'"
    for name in postgres.query(ours, database="postgres", user="postgres").splitlines():
        postgres.admin(f"DROP DATABASE {name} WITH (FORCE)")


@pytest.fixture(autouse=True)
def damaged(prod: FakeProduction, server: Postgres, monkeypatch: pytest.MonkeyPatch) -> Damaged:
    monkeypatch.chdir(prod.folder)
    damaged = Damaged(prod)
    damaged.psql = partial(psql, server.address)
    return damaged


def test_a_killed_switch_swaps_once_and_keeps_the_old_data(
    prod: FakeProduction, damaged: Damaged, server: Postgres
) -> None:
    name = "It's-\"$$Restored"
    create(server, name, "restored too")
    command = f"database switch {name} --to {GOOD} --yes"
    damaged.kill_at("rename", command=command)
    prod.refuses("database switch --abort --yes", "already been replaced")

    assert prod.ops(command) == 0

    assert notes_in(server, "app") == "restored too"
    assert notes_in(server, re.findall(r"replaced_\w+", prod.output)[0]) == "damaged"


def test_a_dropped_database_is_replaced(prod: FakeProduction, server: Postgres) -> None:
    server.admin("DROP DATABASE app")
    assert prod.ops(SWITCH) == 0
    assert notes_in(server, "app") == "restored"


@pytest.mark.parametrize(
    ("statement", "cause"),
    [
        (f"ALTER ROLE {ROLE} NOCREATEDB", "may not create databases"),
        ("ALTER DATABASE app OWNER TO postgres", "does not own the database app"),
        ("ALTER DATABASE restored OWNER TO postgres", "does not own the database restored"),
        ("REVOKE CONNECT ON DATABASE postgres, template1 FROM PUBLIC", "a maintenance database"),
    ],
)
def test_a_missing_permission_is_refused_with_the_statement_that_grants_it(
    prod: FakeProduction, damaged: Damaged, server: Postgres, statement: str, cause: str
) -> None:
    server.admin(statement)
    prod.refuses(SWITCH, cause)
    assert damaged.events == []

    server.admin(re.findall("as an admin: (.*)", prod.output)[0])

    assert prod.ops(SWITCH) == 0


def test_another_applications_database_needs_consent(
    prod: FakeProduction, damaged: Damaged, server: Postgres
) -> None:
    tables = "CREATE TABLE schema_migrations (); CREATE TABLE {} ()"
    server.query(tables.format("tasks"), database="app", user=ROLE)
    server.query(f"DROP TABLE notes; {tables.format('logins')}", database="restored", user=ROLE)
    server.query("CREATE TABLE identities ()", database="restored", user=ROLE)
    prod.refuses(SWITCH, "may be another application's database")
    assert damaged.events == []

    assert prod.ops(re.findall("ops (database switch .*)", prod.output)[-1] + " --yes") == 0


def test_either_maintenance_database_will_do(prod: FakeProduction, server: Postgres) -> None:
    server.admin("REVOKE CONNECT ON DATABASE postgres FROM PUBLIC")
    assert prod.ops(SWITCH) == 0


def test_a_database_without_tables_is_refused(prod: FakeProduction, server: Postgres) -> None:
    server.query("DROP TABLE notes", database="restored", user=ROLE)
    prod.refuses(SWITCH, "has no tables")


def test_another_roles_session_is_named_and_neither_database_is_renamed(
    prod: FakeProduction, damaged: Damaged, server: Postgres
) -> None:
    with session(server, "metabase", "restored") as client:
        assert prod.ops(SWITCH) == 4
        assert is_connected(client)
        error = prod.output.partition("error:")[2]
        assert re.search(r"pid \d+ of the role metabase on restored \(psql\)", error)
        assert (notes_in(server, "app"), "flush" in damaged.events) == ("damaged", False)

        server.admin(re.findall("as an admin: (.*)", error)[0])

        assert prod.ops(SWITCH) == 0
    assert notes_in(server, "app") == "restored"


def test_another_roles_session_is_a_warning_before_the_downtime(
    prod: FakeProduction, server: Postgres
) -> None:
    with session(server, "metabase", "app"), session(server, "metabase", "postgres") as elsewhere:
        assert prod.changes_nothing(f"{SWITCH} --dry-run") == 0
        assert re.findall(r"of the role (\w+ on \w+)", prod.output) == ["metabase on app"]
        (statement,) = re.findall("as an admin: (.*)", prod.output)

        command = SWITCH.removesuffix("--yes")
        assert prod.ops(command, typed=["y"], meanwhile=lambda: server.admin(statement)) == 0

        assert statement in prod.output.partition("[y/N]")[0]
        assert is_connected(elsewhere)


@pytest.mark.parametrize(
    ("command", "data"), [(SWITCH, "restored"), ("database switch --abort --yes", "damaged")]
)
def test_after_a_kill_between_the_renames_it_can_be_resumed_or_given_up(
    prod: FakeProduction, damaged: Damaged, server: Postgres, command: str, data: str
) -> None:
    damaged.kill_between_the_renames()
    names = server.query("SELECT datname FROM pg_database", database="postgres").split()
    assert ("app" in names, "restored" in names) == (False, True)

    assert prod.ops(command) == 0

    assert notes_in(server, "app") == data


def test_a_copy_that_an_admin_has_filled_is_refused_until_the_application_can_use_it(
    prod: FakeProduction, damaged: Damaged, server: Postgres
) -> None:
    of_the_vendor = "CREATE SCHEMA vendor; CREATE TABLE vendor.audit ()"
    server.query(of_the_vendor, database="app", user="postgres")
    server.admin("DROP DATABASE restored")
    server.admin("CREATE DATABASE restored")
    tables = 'CREATE SCHEMA "Shop"; CREATE TABLE "Shop".orders (id serial); CREATE SEQUENCE bills'
    server.query(f"{of_the_vendor}; {tables}", database="restored", user="postgres")
    for cause in ("does not own the database restored", "permission denied"):
        prod.refuses(SWITCH, cause)
        statements = re.findall("as an admin.*?: (.*)", prod.output)[0]
        assert "vendor" not in statements
        server.query(statements, database="restored", user="postgres")
    assert damaged.events == []

    assert prod.ops(SWITCH) == 0

    write = """INSERT INTO "Shop".orders DEFAULT VALUES RETURNING id, nextval('bills')"""
    # The old database lacks these sequences, so they have skipped.
    assert server.query(write, database="app", user=ROLE) == "100001|100001"


def test_it_ends_the_roles_sessions_only_on_the_two_databases(
    prod: FakeProduction, server: Postgres
) -> None:
    create(server, "staging", "staging")
    with session(server, ROLE, "app"), session(server, ROLE, "staging") as elsewhere:
        assert prod.ops(SWITCH) == 0
        assert is_connected(elsewhere)


@pytest.mark.parametrize("has_a_direct_host", [True, False])
def test_a_poolers_idle_sessions_neither_block_it_nor_reach_the_old_data(
    prod: FakeProduction,
    damaged: Damaged,
    server: Postgres,
    tmp_path: Path,
    has_a_direct_host: bool,
) -> None:
    def read_through_the_pooler(database: str) -> tuple[int, str]:
        login = {"PGUSER": ROLE, "PGDATABASE": database}
        return psql(pooler, login, ["--no-align", "--tuples-only", "--command=TABLE notes"])

    with pgbouncer(server, tmp_path, ROLE) as pooler:
        if not has_a_direct_host:
            damaged.psql = partial(psql, pooler)
        assert read_through_the_pooler("app") == (0, "damaged\n")
        assert read_through_the_pooler("restored") == (0, "restored\n")
        idle = "SELECT count(*) FROM pg_stat_activity WHERE datname IN ('app', 'restored')"
        assert server.query(idle, database="postgres", user="postgres") == "2"

        assert prod.ops(SWITCH) == 0

        assert read_through_the_pooler("app") == (0, "restored\n")


def run_in_both(server: Postgres, sql: str) -> None:
    for name in ("app", "restored"):
        server.query(sql, database=name, user=ROLE)


def next_value(server: Postgres, sequence: str) -> int:
    return int(server.query(f"SELECT nextval($_${sequence}$_$)", database="app", user=ROLE))


@pytest.mark.parametrize("kill", ["never", "between the renames", "after the renames"])
def test_no_new_user_gets_the_id_of_one_who_signed_up_after_the_backup(
    prod: FakeProduction, damaged: Damaged, server: Postgres, kill: str
) -> None:
    sign_up = "INSERT INTO users DEFAULT VALUES RETURNING id"
    run_in_both(server, f"CREATE TABLE users (id int GENERATED ALWAYS AS IDENTITY); {sign_up}")
    assert server.query(sign_up, database="app", user=ROLE) == "2"
    if kill == "between the renames":
        damaged.kill_between_the_renames()
        rewind = "SELECT setval('users_id_seq', 1)"  # as if the first run had failed to advance it
        server.query(rewind, database="restored", user=ROLE)
    elif kill == "after the renames":
        damaged.kill_at("rename")

    assert prod.ops(SWITCH) == 0

    assert server.query(sign_up, database="app", user=ROLE) == "3"
    assert "warning" not in prod.output


def test_each_sequence_continues_after_the_old_one_and_none_is_set_back(
    prod: FakeProduction, server: Postgres
) -> None:
    odd = '"Shop"."it\'s ""$$(odd)"" %s"'
    run_in_both(
        server,
        f"""CREATE SCHEMA "Shop"; CREATE SEQUENCE {odd}; CREATE SEQUENCE down INCREMENT -1;
        CREATE SEQUENCE unused; CREATE SEQUENCE restarted; CREATE SEQUENCE truncated""",
    )
    old = f"""SELECT setval($_${odd}$_$, {2**60 + 1}), setval('down', -7), setval('truncated', 2);
        ALTER SEQUENCE restarted RESTART 500; CREATE SEQUENCE added; SELECT nextval('added')"""
    server.query(old, database="app", user=ROLE)
    server.query("ALTER SEQUENCE truncated RESTART 90", database="restored", user=ROLE)

    assert prod.ops(SWITCH) == 0

    expected = {odd: 2**60 + 2, "down": -8, "unused": 1, "restarted": 500}
    expected["truncated"] = 100_090  # The old value is lower, so that sequence was reset.
    assert {name: next_value(server, name) for name in expected} == expected
    assert "warning" not in prod.output


def test_a_sequence_that_cannot_be_advanced_is_named_and_stops_nothing(
    prod: FakeProduction, server: Postgres
) -> None:
    run_in_both(server, "CREATE SEQUENCE a AS smallint; CREATE SEQUENCE b; CREATE SEQUENCE c")
    widen = "ALTER SEQUENCE a AS bigint; SELECT setval('a', 99999), setval('b', 5)"
    server.query(widen, database="app", user=ROLE)
    server.query("ALTER SEQUENCE c OWNER TO postgres", database="app", user="postgres")

    assert prod.ops(SWITCH) == 0

    assert list_not_advanced(prod) == "public.a"
    assert (notes_in(server, "app"), next_value(server, "b")) == ("restored", 6)
    assert next_value(server, "c") == 100_001, "its old value may not be read"


# Sequences whose old value is unknown

AT_THE_VENDOR: Final = f"database switch --to {GOOD} --yes"
SIGN_UP: Final = "INSERT INTO users DEFAULT VALUES RETURNING id"


def in_live(server: Postgres, sql: str) -> str:
    return server.query(sql, database="app", user=ROLE)


def list_not_advanced(prod: FakeProduction) -> str:
    return " ".join(re.findall(r"(?s)were not advanced: (.*?)fix:", prod.output)[0].split())


def switch_at_the_vendor(prod: FakeProduction) -> None:
    assert prod.ops(AT_THE_VENDOR) == 0
    assert prod.ops(AT_THE_VENDOR, piped=["yes"]) == 0


def test_after_a_restore_at_the_vendor_no_new_user_gets_a_lost_users_id(
    prod: FakeProduction, server: Postgres
) -> None:
    in_live(server, f"CREATE TABLE users (id bigserial); {SIGN_UP}")
    server.admin(f"CREATE DATABASE earlier TEMPLATE app OWNER {ROLE}")
    assert in_live(server, SIGN_UP) == "2"
    assert prod.ops(AT_THE_VENDOR) == 0
    assert prod.ops(AT_THE_VENDOR, piped=["no"]) == 1
    assert in_live(server, "SELECT last_value FROM users_id_seq") == "2"
    server.admin("DROP DATABASE app")
    server.admin("ALTER DATABASE earlier RENAME TO app")

    assert prod.ops(AT_THE_VENDOR, piped=["yes"]) == 0

    assert in_live(server, SIGN_UP) == "100002"
    assert "warning" not in prod.output


def test_each_sequence_skips_100_000_values_or_half_of_what_is_left(
    prod: FakeProduction, server: Postgres
) -> None:
    odd = '"Shop"."it\'s ""$$(odd)"" %s\\ <ü>"'
    in_live(
        server,
        f"""CREATE SCHEMA "Shop"; CREATE SEQUENCE {odd}; SELECT setval($_${odd}$_$, {2**60 + 1});
        CREATE SEQUENCE unused; CREATE SEQUENCE tens INCREMENT 10; SELECT nextval('tens');
        CREATE SEQUENCE down INCREMENT -1; SELECT setval('down', -7);
        CREATE SEQUENCE countdown INCREMENT -2 MINVALUE 0 MAXVALUE 100;
        SELECT setval('countdown', 80);
        CREATE SEQUENCE small AS smallint; SELECT setval('small', 767);
        CREATE SEQUENCE late; SELECT setval('late', {2**63 - 11});
        CREATE TABLE kinds (id smallint GENERATED ALWAYS AS IDENTITY);
        CREATE SEQUENCE wide; CREATE TABLE narrow (id smallint DEFAULT nextval('wide'));
        CREATE TABLE shrunk (id serial); ALTER TABLE shrunk ALTER id TYPE smallint""",
    )

    switch_at_the_vendor(prod)

    expected = {
        odd: 2**60 + 100_002,
        "unused": 100_001,
        "tens": 1_000_011,
        "down": -100_008,
        "countdown": 38,
        "small": 16_768,
        "late": 2**63 - 5,
        **dict.fromkeys(("kinds_id_seq", "wide", "shrunk_id_seq"), 16_384),
    }
    assert {name: next_value(server, name) for name in expected} == expected
    assert "warning" not in prod.output


def test_a_sequence_that_cannot_skip_is_left_alone_and_named(
    prod: FakeProduction, server: Postgres
) -> None:
    in_live(
        server,
        """CREATE SEQUENCE cycling CYCLE; CREATE SEQUENCE plain;
        CREATE SEQUENCE spent MAXVALUE 9; SELECT setval('spent', 8)""",
    )
    of_an_admin = f"""CREATE SEQUENCE read_only; GRANT SELECT, USAGE ON read_only TO {ROLE};
        CREATE SEQUENCE unreadable; GRANT USAGE ON unreadable TO {ROLE};
        CREATE SCHEMA vendor; CREATE SEQUENCE vendor.audit"""
    server.query(of_an_admin, database="app", user="postgres")

    switch_at_the_vendor(prod)

    expected = {"cycling": 1, "read_only": 1, "spent": 9, "unreadable": 1}
    assert list_not_advanced(prod) == ", ".join(f"public.{name}" for name in expected)
    assert {name: next_value(server, name) for name in expected} == expected
    assert next_value(server, "plain") == 100_001


def test_only_the_sequence_that_a_migration_has_renamed_skips(
    prod: FakeProduction, server: Postgres
) -> None:
    run_in_both(server, f"CREATE TABLE users (id serial); CREATE SEQUENCE bills; {SIGN_UP}")
    migration = "ALTER SEQUENCE users_id_seq RENAME TO people_id_seq; SELECT setval('bills', 7)"
    in_live(server, f"{migration}; {SIGN_UP}")

    assert prod.ops(SWITCH) == 0

    assert (in_live(server, SIGN_UP), next_value(server, "bills")) == ("100002", 8)
    assert "warning" not in prod.output


@pytest.mark.parametrize(
    "damage",
    ["TRUNCATE users RESTART IDENTITY", "DROP TABLE users; CREATE TABLE users (id serial)"],
    ids=["truncated", "recreated"],
)
@pytest.mark.parametrize("is_killed", [False, True], ids=["at once", "resumed"])
def test_a_sequence_that_the_damage_has_reset_skips_once(
    prod: FakeProduction, damaged: Damaged, server: Postgres, damage: str, is_killed: bool
) -> None:
    tables = "CREATE TABLE users (id serial); CREATE SEQUENCE bills; CREATE SEQUENCE idle"
    run_in_both(server, f"{tables}; SELECT nextval('idle'); {SIGN_UP}; {SIGN_UP}")
    assert in_live(server, SIGN_UP) == "3"
    in_live(server, f"SELECT setval('bills', 7); {damage}; {SIGN_UP}")
    if is_killed:
        damaged.kill_between_the_renames()

    assert prod.ops(SWITCH) == 0

    assert in_live(server, SIGN_UP) == "100003"
    assert (next_value(server, "bills"), next_value(server, "idle")) == (8, 2)
    assert "warning" not in prod.output


def test_the_sequences_skip_if_the_old_database_was_dropped(
    prod: FakeProduction, server: Postgres
) -> None:
    run_in_both(server, "CREATE TABLE users (id serial)")
    server.admin("DROP DATABASE app")
    assert prod.ops(SWITCH) == 0
    assert in_live(server, SIGN_UP) == "100001"


def test_the_sequences_skip_if_the_vendor_may_have_rewound_the_old_database(
    prod: FakeProduction, damaged: Damaged, server: Postgres
) -> None:
    run_in_both(server, "CREATE TABLE users (id serial)")
    in_live(server, "SELECT setval('users_id_seq', 500000)")
    assert prod.ops(AT_THE_VENDOR) == 0
    damaged.kill_at("mark", 3)

    assert prod.ops(SWITCH) == 0

    assert in_live(server, SIGN_UP) == "600001"


@pytest.mark.parametrize("marks", [3, 4, 5], ids=["confirmed", "about to skip", "ready to start"])
def test_a_resumed_switch_at_the_vendor_skips_once(
    prod: FakeProduction, damaged: Damaged, server: Postgres, marks: int
) -> None:
    in_live(server, "CREATE TABLE users (id smallserial)")
    assert prod.ops(AT_THE_VENDOR) == 0
    damaged.kill_at("mark", marks, AT_THE_VENDOR, piped=["yes"])
    damaged.install_redis(rdb="exit 1")
    prod.ops(AT_THE_VENDOR)
    damaged.install_redis()

    if damaged.program.history.switch:
        assert prod.ops(AT_THE_VENDOR) == 0

    assert in_live(server, SIGN_UP) == "16384"


def test_the_skip_is_repeated_if_the_vendor_restores_again_after_the_services_failed_to_start(
    prod: FakeProduction, damaged: Damaged, server: Postgres
) -> None:
    in_live(server, f"CREATE TABLE users (id serial); {SIGN_UP}")
    server.admin(f"CREATE DATABASE earlier TEMPLATE app OWNER {ROLE}")
    assert in_live(server, SIGN_UP) == "2"
    assert prod.ops(AT_THE_VENDOR) == 0
    damaged.program.ends["aaaaaaa"] = "fails"
    assert prod.ops(AT_THE_VENDOR, piped=["yes"]) != 0
    server.admin("DROP DATABASE app")
    server.admin("ALTER DATABASE earlier RENAME TO app")
    del damaged.program.ends["aaaaaaa"]

    assert prod.ops(AT_THE_VENDOR) == 0

    assert in_live(server, SIGN_UP) == "100003"


def test_a_switch_whose_rename_was_refused_skips_once(
    prod: FakeProduction, server: Postgres
) -> None:
    server.query("CREATE TABLE users (id smallserial)", database="restored", user=ROLE)
    with session(server, "metabase", "restored"):
        assert prod.ops(SWITCH) == 4
    assert prod.ops(SWITCH) == 0
    assert in_live(server, SIGN_UP) == "16384"


@pytest.mark.parametrize("option", ["--abort", "--force-end --allow-danger"])
def test_no_sequence_skips_when_a_switch_is_given_up_or_ended(
    prod: FakeProduction, server: Postgres, option: str
) -> None:
    in_live(server, "CREATE TABLE users (id serial)")
    assert prod.ops(AT_THE_VENDOR) == 0

    assert prod.ops(f"database switch {option} --yes", piped=["yes"]) == 0

    assert in_live(server, SIGN_UP) == "1"
    assert ("ids-after-a-restore" in prod.output) == (option != "--abort")
