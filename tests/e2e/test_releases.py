"""Deploys with plain `pulumi up` and the official Kubernetes provider."""

from __future__ import annotations

import json
import re
import shlex
import signal

import pytest

from rehearsal.home import Home
from rehearsal.tools.pulumi import without_official_plugin
from tests.e2e.outages import PARTIES, unreachable
from tests.e2e.setups import (
    expecting_a_failing_url,
    one_node_with_a_migration,
)
from tests.support.actions import (
    DEPLOY,
    KUBECTL,
    PREVIEW,
    ROLLBACK,
    SET,
    UP,
    change,
    fails,
    migrations,
    objects,
    output_of,
    set_commit,
    templates,
)
from tests.support.operator import OPS, STACK_FILE, Operator, audit_commands

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.production(setup=one_node_with_a_migration),
]


def audit(operator: Operator, block: str) -> str:
    """Run a code block of docs/audit.md without the passphrase, for all dates."""
    block = re.sub(r"--arg from .*T08:00", "--arg from 2 --arg to 3", block)
    return operator.must("bash", "-c", f"unset PULUMI_CONFIG_PASSPHRASE; set -eo pipefail; {block}")


@pytest.mark.gate
def test_the_official_provider_is_used(operator: Operator) -> None:
    assert "kubernetes" not in without_official_plugin(Home(operator.home))


@pytest.mark.gate
def test_a_release_is_previewed_deployed_rolled_back_and_audited(operator: Operator) -> None:
    pods = templates(operator)
    release_with_a_backup_before_its_migration(operator)
    roll_back_without_docker_vendors_or_the_settings_file(operator, pods)
    audit_without_the_passphrase(operator)


def release_with_a_backup_before_its_migration(operator: Operator) -> None:
    earlier = migrations(operator)
    operator.behave("api", "ok")
    (command,) = re.findall(
        "To release the checked-out commit: (.*)", output_of(operator, *PREVIEW)
    )
    operator.must(*shlex.split(command))
    operator.must(*SET, "--secret", "honeydue:secrets.TRIAL", typed="a-planted-canary")
    preview = output_of(operator, *PREVIEW)
    for line in (
        "commit .* → ",
        "secret +secrets.TRIAL will be added",
        "preDeploy of api will run",
        "restart +api",
    ):
        assert re.search(line, preview)
    text = output_of(operator, *UP)
    assert re.search(r"(?s)api: new pods: \d of 1 ready.*Production runs revision 2", text)
    assert "planted" not in preview + text
    jobs, new = objects(operator, "jobs"), migrations(operator) - earlier
    backup = jobs.pop("database-backup-now")
    (migration,) = (job for job in jobs.values() if job["metadata"]["uid"] in new)
    assert backup["status"]["completionTime"] <= migration["metadata"]["creationTimestamp"]
    assert operator.changes() == {}


def roll_back_without_docker_vendors_or_the_settings_file(operator: Operator, pods: object) -> None:
    jobs = migrations(operator)
    file = operator.checkout / STACK_FILE
    text = file.read_text()
    file.write_text("<<<<<<< HEAD: {")
    with unreachable(operator, *PARTIES) as shell:
        result = operator.run(*ROLLBACK, **shell)
    file.write_text(text)
    assert templates(operator) == pods, result.text
    assert migrations(operator) == jobs
    (revision,) = re.findall(r"update the file: ops rollback (\d+)", result.text)
    output_of(operator, *ROLLBACK, revision)
    assert operator.changes() == {}


def audit_without_the_passphrase(operator: Operator) -> None:
    outputs = [audit(operator, block) for block in audit_commands()]
    _, _, releases, running, ports, people, certificates, plaintext = outputs
    image = templates(operator)["api"]["spec"]["containers"][0]["image"]
    assert f"api\t{operator.settings()['honeydue:release']}\t{image}" in running
    deploy = r"2\t20\S+\t\S+@\S+\tdeploy\t.*release,secrets.TRIAL\tbackup \w{8}\tmigration"
    assert re.search(deploy, releases)
    assert re.search(r"rollback\t.*to revision 1", releases)
    assert re.search(r"tcp\t22\t.*\t198.51.100.0/24", ports)
    assert people.startswith("operator\tsince 20")
    assert re.search(r"(?s)^20\d\d-\d\d-\d\d\t.*kubeconfigs-operator.*edge-origin", certificates)
    assert plaintext == ""
    assert "planted" not in (operator.checkout / "state.json").read_text()
    operator.must("pulumi", "stack", "export", "--show-secrets", "--file", "state.json")
    assert "History::history" in audit(operator, audit_commands()[-1])


@pytest.mark.gate
def test_a_crashing_worker_is_reported_and_fails_every_deploy(operator: Operator) -> None:
    pods, good = templates(operator), operator.settings()["honeydue:release"]
    operator.must("git", "-C", f"{operator.home}/app", "reset", "--hard", good)
    set_commit(operator, "worker", "crashes")
    assert re.search(r"(?s)\| panic: this commit crashes.*fix: ops rollback", fails(operator))
    for _ in range(2):  # The first finds the Deployment unchanged. The second reuses a ReplicaSet.
        text = output_of(operator, *DEPLOY, "--no-backup", code=3)
        assert f"({good}), the same release as before" in text
        assert templates(operator) == pods
        assert objects(operator, "deployments")["worker"]["status"]["availableReplicas"] == 1
    releases = audit(operator, "".join(audit_commands()[:3]))
    assert re.search(r"failed\t.*worker: its new pod cannot start", releases)
    set_commit(operator, "worker", "ok")


@pytest.mark.long
def test_a_hung_migration_shows_its_last_log_line_until_its_job_is_deleted(
    operator: Operator,
) -> None:
    pods = templates(operator)
    set_commit(operator, "api", "slow", "900")
    with operator.terminal(*UP) as terminal:
        terminal.wait_for("is running | this container is simulated")
        operator.must(*KUBECTL, "delete", "job", "-l", "app.kubernetes.io/name=api-pre-deploy")
        terminal.wait_for("the Job for preDeploy of api was deleted")
        assert terminal.process.wait() == 1
    assert templates(operator) == pods


@pytest.mark.long
def test_after_ctrl_c_a_rollback_applies_the_deployed_release(operator: Operator) -> None:
    pods = templates(operator)
    set_commit(operator, "api", "never-ready")
    with operator.terminal(*UP) as terminal:
        terminal.wait_for("api: new pods: 0 of 1 ready; Readiness probe failed")
        terminal.process.send_signal(signal.SIGINT)
        assert terminal.process.wait(300)
    output_of(operator, *ROLLBACK)
    assert templates(operator) == pods


@pytest.mark.long
def test_a_release_whose_url_loops_fails(operator: Operator) -> None:
    loop = {"path": "/api/health", "redirectRegex": {"regex": "^(.*)$", "replacement": "${1}x"}}
    change(operator, {"api": {"middlewares": [loop]}})
    with expecting_a_failing_url(operator):
        assert "it redirects in a loop" in fails(operator)
        status = output_of(operator, *OPS, "status", code=1)
    assert "it redirects in a loop" in status
    assert re.findall("fix +(.*)", status)[0] == "ops rollback"
    output_of(operator, *ROLLBACK)


@pytest.mark.gate
def test_a_preview_lists_manual_changes_and_a_deploy_reverts_them(operator: Operator) -> None:
    operator.must(*KUBECTL, "scale", "deploy/api", "--replicas=2")
    operator.must(*KUBECTL, "delete", "networkpolicy/default-deny", "deploy/admin")
    change(operator, {"admin": {"memory": "400Mi"}})  # an update of the missing object
    preview = output_of(operator, *PREVIEW)
    for line in (
        "api will be reverted: it differs in replicas",
        "default-deny will be reverted: it is missing",
        "admin will be reverted: it is missing",
    ):
        assert line in preview
    output_of(operator, *UP)
    assert objects(operator, "deployments")["api"]["status"]["availableReplicas"] == 1
    assert "400Mi" in str(templates(operator)["admin"])
    assert "default-deny" in objects(operator, "networkpolicies")
    assert "warning" not in output_of(operator, *PREVIEW, "--expect-no-changes")


@pytest.mark.long
def test_up_respects_the_lock_and_a_broken_application_blocks_no_firewall_change(
    operator: Operator,
) -> None:
    holder = json.dumps({"title": "nodes upgrade", "user": "anna", "machine": "mac", "process": 1})
    operator.must(*KUBECTL, "create", "configmap", "operation", f"--from-literal=by={holder}")
    operator.must(*SET, "honeydue:operator.sshCidrs[0]", "198.51.100.7/32")
    assert "nodes upgrade, by anna" in output_of(operator, *UP, code=1)
    assert "198.51.100.7" not in str(operator.fake_state("hcloud")["firewalls"])
    operator.must(*KUBECTL, "delete", "configmap", "operation")
    operator.rehearsal("refuse", "hcloud", "forbidden", "POST /firewalls*")
    assert "Traceback" not in output_of(operator, *UP, "--continue-on-error", code=1)
    operator.must("kubectl", "cordon", "honeydue-1")
    operator.must(*KUBECTL, "delete", "pod", "-l", "app.kubernetes.io/name=admin")
    with expecting_a_failing_url(operator):
        text = output_of(operator, *UP)
    operator.must("kubectl", "uncordon", "honeydue-1")
    assert "setting    operator.sshCidrs" in text
    assert "fails, as it did before" in text
    assert "198.51.100.7" in str(operator.fake_state("hcloud")["firewalls"])


@pytest.mark.long
def test_a_targeted_run_never_counts_as_a_successful_deploy(operator: Operator) -> None:
    count = len(operator.revisions())
    change(operator, {"worker": {"memory": "400Mi"}})
    for option, statuses in (("--target=**:Firewall::**", []), ("--exclude=**-worker", ["failed"])):
        assert "nothing was verified" in output_of(operator, *UP, option)
        assert [revision["status"] for revision in operator.revisions()[count:]] == statuses
