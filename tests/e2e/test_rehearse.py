"""Checks the output and the result of the first `make rehearse`."""

from __future__ import annotations

import base64
import re
import subprocess
from pathlib import Path

import pytest
import yaml

from rehearsal.home import REPOSITORY
from tests.support.operator import NODES, STACK_FILE, Operator

pytestmark = pytest.mark.cluster


def test_the_first_run_shows_the_plan_the_progress_and_the_status(
    first_run: tuple[Operator, str],
) -> None:
    planned, _, rest = first_run[1].partition("Deploying (pulumi up)")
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


@pytest.mark.gate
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
