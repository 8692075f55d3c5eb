"""What an operator does and inspects in a rehearsal."""

from __future__ import annotations

import json
import re
import shlex
from typing import Any, Final

from tests.support.operator import OPS, Operator

UP: Final = ("pulumi", "up", "--yes", "--skip-preview", "--non-interactive", "--suppress-outputs")
PREVIEW: Final = ("pulumi", "preview")
SET: Final = ("pulumi", "config", "set", "--path")
KUBECTL: Final = ("kubectl", "-n", "honeydue")

SERVICES: Final = "honeydue:services"
DEPLOY, ROLLBACK = (*OPS, "deploy", "--yes"), (*OPS, "rollback", "--yes")
PSQL: Final = (*OPS, "database", "psql")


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


def api_image(operator: Operator) -> str:
    return str(templates(operator)["api"]["spec"]["containers"][0]["image"])


def migrations(operator: Operator) -> set[str]:
    jobs = objects(operator, "jobs")
    return {jobs[name]["metadata"]["uid"] for name in jobs if "pre-deploy" in name}


def output_of(operator: Operator, *command: str, code: int = 0, **shell: str) -> str:
    result = operator.run(*command, **shell)
    print(f"$ {' '.join(command)}\n{result.text}", flush=True)
    assert result.code == code
    return result.text


def set_commit(operator: Operator, *behaviour: str) -> None:
    operator.must("pulumi", "config", "set", "honeydue:release", operator.behave(*behaviour))


def paste(operator: Operator, pattern: str, text: str) -> str:
    """Run each command that the pattern finds in the text, confirming its prompt."""
    commands = re.findall(pattern, text)
    assert commands, text
    output = ""
    for pasted in " && ".join(commands).split(" && "):
        command = re.sub("^PULUMI_STACK=rehearsal ", "", pasted)  # The shell has that variable.
        words = shlex.split(re.sub("^ops", shlex.join(OPS), command))
        if command.startswith(("ops", "pulumi up")):
            words.append("--yes")
        output += output_of(operator, *words)
    return output


def available(operator: Operator, name: str) -> int:
    return int(objects(operator, "deployments")[name]["status"].get("availableReplicas", 0))


def runs(operator: Operator) -> list[str]:
    return [
        name for kind in ("pods", "secrets") for name in objects(operator, kind) if "-run-" in name
    ]
