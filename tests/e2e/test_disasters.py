"""The production that `make rehearse` deploys, with its real waits, from creation to destroy."""

from __future__ import annotations

import base64
import re
import subprocess
from pathlib import Path

import pytest
import yaml

from rehearsal.home import REPOSITORY
from rehearsal.tools.binaries import traefik_drops_queries
from tests.e2e.setups import (
    rehearsal_output,
    rehearse,
)
from tests.support.actions import (
    PSQL,
    runs,
)
from tests.support.operator import NODES, OPS, STACK_FILE, Operator
from tests.support.user import User

pytestmark = [pytest.mark.cluster, pytest.mark.gate, pytest.mark.production(setup=rehearse)]


API = "api.honeydue.test"
HOSTS = {"api.honeydue.test": "api", "honeydue.test": "api", "admin.honeydue.test": "admin"}


def test_the_first_run_shows_the_plan_the_progress_and_the_status(operator: Operator) -> None:
    planned, _, rest = rehearsal_output(operator).partition("Deploying (pulumi up)")
    created, _, running = rest.partition("Current status")
    assert f"Servers               {', '.join(NODES)}" in planned
    assert re.search(r"The new servers will cost EUR [1-9].* a month", planned)
    for part in ("Servers", "Services", "DNS and Cloudflare"):
        assert re.search(rf"\d:\d\d  {part}", created), created
    assert "a second preview shows no changes" in created.lower()
    assert "honeydue rehearsal: healthy" in running
    assert re.search(r"api +3 of 3 ready", running), running
    assert "https://api.honeydue.test" in running
    whole_text = Path(running.rpartition("Full Pulumi log: ")[2].strip()).read_text()
    assert re.search(r"\+ \d+ created", whole_text)


def test_the_committed_release_is_the_samples_first_commit(operator: Operator) -> None:
    """If you change rehearsal/app, write its new commit into Pulumi.rehearsal.yaml."""
    committed = yaml.safe_load((REPOSITORY / STACK_FILE).read_text())["config"]["honeydue:release"]
    first = operator.must("git", "-C", f"{operator.home}/app", "rev-list", "--max-parents=0", "@")
    assert first.startswith(committed)


def test_env_points_a_shell_at_the_rehearsal(operator: Operator) -> None:
    line = 'eval "$(.venv/bin/python -m rehearsal env)" && kubectl get nodes && pulumi stack ls'
    result = subprocess.run(
        ["bash", "-c", line],
        cwd=operator.checkout, env=operator.environment, capture_output=True, text=True, check=True,
    ).stdout  # fmt: skip
    assert "honeydue-1" in result
    assert "rehearsal" in result


def test_kubectl_shows_redis_and_its_sidecar_as_ready(operator: Operator) -> None:
    pods = operator.must("kubectl", "-n", "honeydue", "get", "pods")
    assert {*re.findall(r"(?m)^redis-\S+ +(\S+)", pods)} == {"2/2"}


def test_a_refresh_changes_nothing(operator: Operator) -> None:
    operator.must("pulumi", "preview", "--refresh", "--expect-no-changes")


def test_no_secret_is_stored_in_plaintext_outside_the_nodes(operator: Operator) -> None:
    config = yaml.safe_load(operator.output("adminKubeconfig"))
    key = base64.b64decode(config["users"][0]["user"]["client-key-data"]).decode().splitlines()[1]
    # Skip the fake Hetzner, which stores user_data like the real one, and the nodes' own disks.
    for folder in ("state", "logs"):
        for path in (operator.home / folder).rglob("*"):
            if path.is_file():
                text = path.read_text(errors="replace")
                assert key not in text, path
                assert not re.search(r"K10[0-9a-f]{64}::", text), path


def test_every_public_url_routes_to_the_pods_of_its_service(user: User) -> None:
    for host, service in HOSTS.items():
        user.soon(lambda host=host: user.statuses(6, host) == {200})  # type: ignore[misc]  # bound
        response = user.request(host).json()
        assert response["simulated"]
        assert response["pod"].startswith(f"{service}-")
        assert response["image"].startswith("sha256:")
    assert user.request("www.honeydue.test").status_code == 530
    user.soon(
        lambda: len({user.request("api.honeydue.test").json()["pod"] for _ in range(12)}) == 3
    )


@pytest.mark.parametrize("query", ["", "?token=s3cret"])
def test_logs_and_status_show_the_requests_without_their_queries(
    operator: Operator, user: User, query: str
) -> None:
    if query and not traefik_drops_queries():
        pytest.skip("the rehearsal's Traefik is older than 3.7.3, and logs every query")
    step = f"step{len(query)}"
    for number in range(6):  # The edge sends each request to a different node.
        user.request(API, path=f"/{step}-{number}{query}")
    result = operator.run(*OPS, "logs", "traefik", "--since=5m", f"--grep={step.upper()}-")
    assert result.code == 0, result.text
    assert "Rotated log files" in result.err, "it says what it has not read"
    lines = result.out.splitlines()
    assert [line.rpartition(" ")[2] for line in lines] == [f"{API}/{step}-{n}" for n in range(6)]
    assert len({line.split()[3] for line in lines}) > 1, "from several pods"
    counted = re.search(r"(?m)^api +([\d,]+)( +\d+){4} ms$", operator.run(*OPS, "status").out)
    assert counted
    assert int(counted[1].replace(",", "")) >= 6
    assert "choose one of api, " in operator.run(*OPS, "logs", "apy").err


def test_psql_reads_stdin_and_passes_on_its_exit_code(operator: Operator, user: User) -> None:
    result = operator.run(*PSQL, "--", "-At", typed="SELECT 6 * 7;\nSELECT $$a$$;\n")
    assert (result.code, result.out) == (0, "42\na\n"), result.text
    result = operator.run(*PSQL, "--", "--set=ON_ERROR_STOP=1", typed="SELECT $(HOME);\n")
    assert result.code == 3, result.text
    with operator.terminal(*PSQL) as terminal:
        output = terminal.wait_for("If you don't see a prompt")
        output += terminal.wait_for("1 row", typed="SELECT 'a' || 'b';\n")
        assert output.count("psql (") <= 1
        terminal.wait_for("\n", typed="\\q\n")
        assert terminal.process.wait() == 0
    user.soon(lambda: not runs(operator))


def test_destroy_after_a_node_loss_leaves_no_resources_and_down_leaves_no_processes(
    operator: Operator,
) -> None:
    operator.edit("honeydue:protect", lambda _: False)
    operator.up()
    # The pods of a lost node never finish terminating.
    operator.rehearsal("lose", "server", "honeydue-3")
    operator.must("pulumi", "refresh", "--yes", "--skip-preview", "--target", "**::honeydue-3")
    operator.must("pulumi", "destroy", "--yes", "--skip-preview")
    state = operator.fake_state("hcloud")
    for kind in ("servers", "networks", "firewalls", "primary_ips", "ssh_keys", "placement_groups"):
        assert state[kind] == {}, kind
    assert operator.fake_state("cloudflare")["records"] == {}
    operator.rehearsal("down")
    living = "grep -lsF -f - /proc/[0-9]*/cmdline /proc/[0-9]*/environ"
    home = f"{operator.home}\n"
    left = subprocess.run(
        living, shell=True, input=home, text=True, stdout=subprocess.PIPE, check=False
    )
    assert left.stdout == ""
