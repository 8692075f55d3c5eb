"""A disaster and further faults. The operator runs `ops rebuild`, then each printed fix."""

from __future__ import annotations

import re
import shlex
import shutil
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import pytest

from honeydue.local.waiting import wait_until
from rehearsal import images, serve
from rehearsal.home import REPOSITORY, Home
from tests.e2e.setups import (
    three_nodes,
)
from tests.support.actions import SET, set_commit
from tests.support.operator import NODES, OPS, STACK_FILE, Operator
from tests.support.user import User

pytestmark = [pytest.mark.long, pytest.mark.production(setup=three_nodes)]

REBUILD: Final = "ops rebuild --yes --stack rehearsal"


@dataclass
class Day:
    operator: Operator
    command: str = REBUILD
    shell: dict[str, str] = field(default_factory=dict)
    is_killed: bool = False
    has_state: bool = True
    commit: str = ""

    def rehearsal(self, *words: str) -> None:
        result = self.operator.rehearsal(*words)
        assert result.code == 0, result.text

    def call_from(self, address: str) -> None:
        serve.control(serve.place(Home(self.operator.home)).cloudflare, "PUT", f"/caller/{address}")

    def paste(self, command: str) -> tuple[int, str]:
        result = self.operator.run(*_shell(command), **self.shell)
        print(f"$ {command}\n{result.text}")
        assert "Traceback" not in result.text
        return result.code, result.text

    def recover(self) -> None:
        """Paste the first command of the printed fix, until a command succeeds."""
        commands = [self.command]
        while True:
            if self.is_killed and not self.paste(f"{commands[-1]} --dry-run")[0]:
                self.operator.kill_at("Pulumi's log", *_shell(commands[-1]), after=9, **self.shell)
                self.is_killed = False
                commands.append(commands[-1])
            code, text = self.paste(commands[-1])
            if not code:
                break
            fix = re.findall(r"(?:\w+=\w+ )?ops .*", text.partition("fix: ")[2])[0]
            assert fix not in commands, "the advice repeats"
            commands.append(fix)
            assert len(commands) <= 3


def _shell(command: str) -> tuple[str, ...]:
    return "sh", "-c", f'ops() {{ {shlex.join(OPS)} "$@"; }}; {command}'


def in_dns(operator: Operator) -> set[str]:
    records = operator.fake_state("cloudflare")["records"].values()
    public = [one for one in records if not one["name"].startswith("honeydue-")]
    return {one["comment"].partition(",")[0] for one in public}


@pytest.fixture
def day(operator: Operator) -> Iterator[Day]:
    day = Day(operator, commit=operator.settings()["honeydue:release"])
    yield day
    day.rehearsal("sell-out", "--restock")
    day.call_from("203.0.113.7")


# Losses


def one_server(day: Day) -> None:
    day.rehearsal("lose", "server", NODES[0])


def two_servers(day: Day) -> None:
    one_server(day)
    day.rehearsal("lose", "server", NODES[2])


def a_location(day: Day) -> None:
    day.rehearsal("lose", "location", day.operator.servers()[NODES[0]]["location"]["name"])


def the_state(day: Day) -> None:
    day.operator.run("pulumi", "config", "rm", "honeydue:images")  # as after a plain `pulumi up`
    day.rehearsal("lose", "state")
    day.operator.must("pulumi", "stack", "init", "rehearsal")
    day.has_state = False


def the_keys(day: Day) -> None:
    day.command += " --new-keys"


# Additional faults


def sold_out(day: Day) -> None:
    nodes = day.operator.settings()["honeydue:cluster"]["nodes"]
    day.rehearsal("sell-out", nodes[0].get("serverType", "cx33"))


def new_address(day: Day) -> None:
    day.call_from(f"192.0.2.{len(day.operator.settings()['honeydue:operator']['apiCidrs'])}")
    day.shell["PYTHONPATH"] = str(Path(__file__).with_name("firewall"))


def edited_file(day: Day) -> None:
    if day.has_state:
        set_commit(day.operator, "api", "crashes")
        day.rehearsal("behave", "api", "ok")
    else:  # Without the state, the stack file is the only source of settings.
        day.operator.must(*SET, "honeydue:services.admin.environment.EDITED", "yes")


def missing_image(day: Day) -> None:
    shutil.rmtree(images.fake_registry(Home(day.operator.home)) / "honeydue-api")


def killed(day: Day) -> None:
    day.is_killed = True


Fault = Callable[[Day], None]
AT_THE_VENDORS: Final = (sold_out, new_address)
AT_HOME: Final = (edited_file, missing_image, killed)


def bad_day(loss: Fault, faults: tuple[Fault, ...]) -> object:
    return pytest.param(loss, faults, id="-".join(f.__name__ for f in (loss, *faults)))


@pytest.mark.parametrize(
    ("loss", "faults"),
    [
        bad_day(two_servers, AT_THE_VENDORS),
        bad_day(a_location, AT_THE_VENDORS),
        bad_day(the_state, AT_HOME),
        bad_day(the_keys, AT_HOME),
    ],
)
def test_production_serves_within_three_commands(
    day: Day, user: User, loss: Fault, faults: tuple[Fault, ...]
) -> None:
    operator = day.operator
    old_keys, before = operator.output("adminKubeconfig"), operator.servers()
    for happen in (loss, *faults):
        happen(day)
    survivors = {server["id"] for server in operator.servers().values()}
    day.recover()

    after = operator.servers()
    assert survivors <= {server["id"] for server in after.values()}
    assert (before[NODES[0]]["ipv4"] != after[NODES[0]]["ipv4"]) == (loss is a_location)
    assert len(operator.fake_state("hcloud")["primary_ips"]) == 6
    assert len(operator.fake_state("cloudflare")["records"]) == 9
    assert sorted(in_dns(operator)) == operator.ready_nodes() == NODES
    assert bool(operator.refusal(old_keys)) == (loss in (the_keys, the_state, a_location))
    assert (images.fake_registry(Home(operator.home)) / "honeydue-api" / day.commit).exists()
    user.soon(lambda: user.statuses(12) == {200})
    operator.must("pulumi", "config", "set", "honeydue:release", day.commit)
    assert "release    unchanged" in operator.up()


@pytest.mark.parametrize("is_listed", [True, False], ids=["the-order-fails", "sold-out"])
def test_a_dead_node_stays_out_of_dns_while_a_fix_is_deployed(day: Day, is_listed: bool) -> None:
    operator = day.operator
    one_server(day)
    if is_listed:
        day.rehearsal("refuse", "hcloud", "resource_unavailable", "POST /servers", "--times=999")
    else:
        sold_out(day)
        _, unconfirmed = day.paste(REBUILD.replace(" --yes", ""))
        assert f"these steps now: {REBUILD}\n" in unconfirmed
        assert in_dns(operator) == {*NODES}
    code, text = day.paste(REBUILD)
    assert (code, "a month" in text, len(operator.servers())) == (4, True, 2)
    operator.must(*SET, "honeydue:environment.EMAIL_PORT", "2526")
    operator.must(*SET, "honeydue:services.api.hosts[2]", "added")
    for command in ("pulumi up --yes", "ops rollback --yes --allow-danger", "ops repair --yes"):
        assert day.paste(command)[0] == 0
        assert in_dns(operator) == {*NODES[1:]}
    day.rehearsal("refuse", "hcloud", "resource_unavailable", "--times=0")
    with operator.terminal(*OPS, "rebuild") as terminal:
        if not is_listed:
            print(terminal.wait_for("none for now"))
        terminal.wait_for("[y/N]", typed="" if is_listed else "1\n")
        terminal.wait_for("production is serving again", typed="y\n")
        assert terminal.process.wait() == 0
    assert in_dns(operator) == {*NODES}
    operator.up()


def test_a_dead_node_is_taken_out_of_dns_while_hetzner_is_down(day: Day) -> None:
    operator = day.operator
    day.rehearsal("lose", "server", NODES[2])
    assert not wait_until(lambda: operator.ready_nodes()[2:], 180)
    day.rehearsal("refuse", "hcloud", "unavailable", "--times=999")
    code, _ = day.paste(REBUILD)
    day.rehearsal("refuse", "hcloud", "unavailable", "--times=0")
    assert (code, in_dns(operator)) == (4, {*NODES[:2]})
    day.recover()
    assert in_dns(operator) == {*NODES}


def test_a_dry_run_reports_every_obstacle_and_changes_nothing(day: Day) -> None:
    operator = day.operator
    code, text = day.paste("ops rebuild --dry-run")
    assert (code, "unable to pull" in text) == (0, False)
    sold_out(day)
    new_address(day)
    day.shell |= dict.fromkeys(("HONEYDUE_K3S", "HONEYDUE_REGISTRY"), "http://127.0.0.1:1")
    day.rehearsal("refuse", "hcloud", "token_readonly", "POST /ssh_keys")
    before = operator.settings(), operator.fake_state("hcloud"), operator.fake_state("cloudflare")
    code, text = day.paste("ops rebuild --dry-run --yes")
    assert code == 1
    assert re.findall(r"(\w+) +ok\n", text) == ["Cloudflare"]
    assert re.search(r"unable to pull \S+/redis", text)
    assert before == (operator.settings(), *map(operator.fake_state, ("hcloud", "cloudflare")))


def test_a_new_address_is_allowed_without_applying_other_edits(day: Day) -> None:
    operator = day.operator
    new_address(day)
    operator.must(*SET, "honeydue:operator.sshCidrs[1]", "192.0.2.222/32")
    for command in ("ops status", "ops rollback --yes", "pulumi preview"):
        assert "ops allow-ip" in day.paste(command)[1]
    assert day.paste("ops allow-ip --yes")[0] == day.paste("ops nodes")[0] == 0
    assert "192.0.2.222" not in str(operator.fake_state("hcloud")["firewalls"])
    operator.must("pulumi", "config", "rm", "--path", "honeydue:operator.sshCidrs[1]")
    assert day.paste("pulumi up --yes")[0] == day.paste("ops nodes")[0] == 0


def test_the_documented_steps_replace_a_lost_registry(day: Day, user: User) -> None:
    operator = day.operator
    original = (operator.checkout / STACK_FILE).read_text()
    book = (REPOSITORY / "docs/book/08-registry-and-images.md").read_text()
    script = book.partition("## The registry is lost")[2].split("```")[1].removeprefix("sh\n")
    for repository in images.fake_registry(Home(operator.home)).glob("honeydue-*"):
        shutil.rmtree(repository)
    *settings, rebuild = script.splitlines()
    for number, line in enumerate(settings):
        operator.must("sh", "-c", line, typed=f"a-new-token-{number}")
    assert day.paste(f"{rebuild} --yes")[0] == 0
    running = operator.must("kubectl", "-n", "honeydue", "get", "deployments", "--output=wide")
    assert running.count("ghcr.io/anna/honeydue-") == 3
    assert user.statuses() == {200}
    (operator.checkout / STACK_FILE).write_text(original)
    operator.up()
