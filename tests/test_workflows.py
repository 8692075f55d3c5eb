"""Test the Gitea Actions workflows.

tests/e2e/test_workflows.py runs those that need a rehearsal, and tests/test_docs.py
validates their `ops` commands.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
from pathlib import Path

import pytest
import yaml

from rehearsal.home import REPOSITORY
from rehearsal.tools import cache
from rehearsal.tools.binaries import WORKFLOWS
from tests.support.workflow_runner import Runner


@pytest.mark.gate
def test_actionlint_accepts_every_workflow(tmp_path: Path) -> None:
    cache.make(WORKFLOWS)
    (tmp_path / ".git").mkdir()
    for place in (".github", ".gitea"):  # actionlint looks for workflows in .github.
        (tmp_path / place).symlink_to(REPOSITORY / ".gitea")
    done = subprocess.run(
        [WORKFLOWS.bin / "actionlint", "-no-color"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, done.stdout + done.stderr) == (0, "")


@pytest.mark.gate
def test_a_pull_request_starts_the_whole_gate_and_gives_it_no_secret(tmp_path: Path) -> None:
    """`.ci/run` would start this test again, so a script takes its place."""
    clone = ["git", "clone", "--quiet", "--depth=1", f"file://{REPOSITORY}", "checkout"]
    subprocess.run(clone, cwd=tmp_path, check=True)
    pre_deploy_job, saw = tmp_path / "checkout/.ci/run", tmp_path / "environment"
    pre_deploy_job.write_text(f"#!/bin/sh\nenv >>{saw}\n")
    machine = {"PATH": os.environ["PATH"]}
    Runner(tmp_path / "runner", machine).start(
        "pull_request", pre_deploy_job.parent.parent, PULUMI_CONFIG_PASSPHRASE="geheim"
    )
    assert saw.read_text().count("GITHUB_EVENT_NAME=pull_request") == 1
    assert "geheim" not in saw.read_text()


def test_production_secrets_reach_only_this_repositorys_runner() -> None:
    for file in (REPOSITORY / ".gitea/workflows").iterdir():
        workflow = yaml.safe_load(file.read_text())
        started = workflow[True]  # YAML parses "on" as True.
        for job in workflow["jobs"].values():
            has_secrets = "secrets." in json.dumps(job)
            assert has_secrets == (job["runs-on"] == "honeydue-production"), file.name
            assert not (has_secrets and "pull_request" in started), file.name


def test_third_party_actions_are_pinned_by_commit() -> None:
    for file in (REPOSITORY / ".gitea").rglob("*.yaml"):
        for action in re.findall(r"uses: (?!\./)(.*)", file.read_text()):
            assert re.fullmatch(r"[\w-]+/[\w-]+@[0-9a-f]{40} # v[\d.]+", action), file.name


@pytest.mark.parametrize(("author", "deployed"), [("deploy", "second"), ("anna", "first")])
def test_a_second_deploy_waits_and_takes_only_the_first_ones_commit(
    tmp_path: Path, author: str, deployed: str
) -> None:
    workflow = yaml.safe_load((REPOSITORY / ".gitea/workflows/deploy.yaml").read_text())
    assert workflow["concurrency"]["cancel-in-progress"] is False
    commit = f"git -C origin -c user.name=a -c user.email={author}@localhost commit --allow-empty"
    script = f"""
        git init -q --initial-branch=main origin
        {commit} -qm first
        git clone -q --depth=1 "file://$PWD/origin" checkout
        {commit} -qm second
        cd checkout
        {workflow["jobs"]["deploy"]["steps"][1]["run"]}
        git log -1 --format=%s
    """
    machine = {"PATH": os.environ["PATH"]}
    output = subprocess.check_output(["sh", "-ec", script], cwd=tmp_path, env=machine, text=True)
    assert output.strip() == deployed
