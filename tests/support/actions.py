"""What an operator does and inspects in a rehearsal."""

from __future__ import annotations

import json
import re
import shlex
from typing import Any, Final

from tests.support.operator import OPS, Operator
from tests.support.user import User

UP: Final = ("pulumi", "up", "--yes", "--skip-preview", "--non-interactive", "--suppress-outputs")
PREVIEW: Final = ("pulumi", "preview")
SET: Final = ("pulumi", "config", "set", "--path")
KUBECTL: Final = ("kubectl", "-n", "honeydue")

SERVICES: Final = "honeydue:services"
DEPLOY, ROLLBACK = (*OPS, "deploy", "--yes"), (*OPS, "rollback", "--yes")


def commit_web(operator: Operator, text: str) -> str:
    """Commit to a second repository, creating it if needed. Return the commit hash."""
    operator.must("git", "init", "--quiet", "../web")
    (operator.checkout / "../web/Dockerfile").write_text(f"FROM scratch\n# {text}\n")
    git = ("git", "-C", "../web", "-c", "user.name=test", "-c", "user.email=test@honeydue.test")
    operator.must(*git, "add", "Dockerfile")
    operator.must(*git, "commit", "--quiet", "--no-gpg-sign", "--message", text)
    return operator.must(*git, "rev-parse", "--short=7", "HEAD").strip()


def change(operator: Operator, services: dict[str, Any]) -> None:
    operator.edit(
        SERVICES, lambda old: old | {name: old.get(name, {}) | services[name] for name in services}
    )


def objects(operator: Operator, kind: str) -> dict[str, Any]:
    listed = json.loads(operator.must("kubectl", "-n", "honeydue", "get", kind, "--output=json"))
    return {item["metadata"]["name"]: item for item in listed["items"]}


def templates(operator: Operator) -> dict[str, Any]:
    deployments = objects(operator, "deployments")
    return {name: deployments[name]["spec"]["template"] for name in deployments}


def migrations(operator: Operator) -> set[str]:
    jobs = objects(operator, "jobs")
    return {jobs[name]["metadata"]["uid"] for name in jobs if "pre-deploy" in name}


def output_of(operator: Operator, *command: str, code: int = 0) -> str:
    result = operator.run(*command)
    print(f"$ {' '.join(command)}\n{result.text}", flush=True)
    assert result.code == code
    return result.text


def set_commit(operator: Operator, *behaviour: str) -> None:
    operator.must("pulumi", "config", "set", "honeydue:release", operator.behave(*behaviour))


def fails(operator: Operator) -> str:
    """Run an `up` that is recorded as failed, and leaves no pending operation."""
    count = len(operator.revisions())
    text = output_of(operator, *UP, code=1)
    assert "Traceback" not in text
    assert [revision["status"] for revision in operator.revisions()[count:]] == ["failed"]
    assert "pending_operations" not in operator.must("pulumi", "stack", "export")
    return text


def paste(operator: Operator, pattern: str, text: str) -> str:
    """Run each command that the pattern finds in the text, confirming its prompt."""
    commands = re.findall(pattern, text)
    assert commands, text
    output = ""
    for command in " && ".join(commands).split(" && "):
        words = shlex.split(re.sub("^ops", shlex.join(OPS), command))
        prompts = command.startswith(("ops", "pulumi up"))
        output += output_of(operator, *words, *(["--yes"] if prompts else []))
    return output


def available(operator: Operator, name: str) -> int:
    return int(objects(operator, "deployments")[name]["status"].get("availableReplicas", 0))


def set_secret(operator: Operator, name: str, value: str) -> None:
    words = ("pulumi", "config", "set", "--secret", "--path", f"honeydue:secrets.{name}")
    operator.must(*words, typed=value)


def expect_a_rejected_canary(
    operator: Operator, path: str, service: str = "api", outcome: str = "failed"
) -> str:
    """Run `up` while users send three requests a second. Return its output."""
    user, pods, host = User(operator), templates(operator), f"{service}.honeydue.test"
    with user.requesting([f"{path}?token=in-the-query"], per_second=3, host=host) as statuses:
        text = fails(operator)
    affected = len(statuses) - statuses.count(200)
    print(affected, "of", len(statuses), "requests were affected")
    evidence = "it hangs" if outcome == "missing" else rf"\d+ {outcome}: GET {path}\n +\| "
    assert re.search(rf"(?s){service}: the canary was rejected.*{evidence}", text)
    assert "in-the-query" not in text
    assert 3 <= affected <= (15 if (service, outcome) == ("api", "failed") else 25)
    assert templates(operator) == pods
    assert {user.request(host, path=path).status_code for _ in range(8)} == {200}
    return text


PSQL: Final = (*OPS, "database", "psql")


def runs(operator: Operator) -> list[str]:
    return [
        name for kind in ("pods", "secrets") for name in objects(operator, kind) if "-run-" in name
    ]
