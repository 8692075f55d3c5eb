"""Times the commands that only read, on the usual production and on one ten times its size."""

from __future__ import annotations

import json
from statistics import median
from typing import Any, Final

from honeydue.release.history.store import LOG, STASH
from scripts.bench.timing import Run, timed
from tests.support.actions import DEPLOY, SERVICES, change, templates
from tests.support.operator import OPS, Operator

RUNS: Final = 3
FACTOR: Final = 10
REVISIONS: Final = 50
"""The length of the usual history."""
OWN_VARIABLES: Final = 250
"""How many variables one service of the large production has in its own `environment`."""
COMMANDS: Final = (
    "ops status",
    "ops releases",
    "ops logs api",
    "ops nodes",
    "ops database list",
    "ops deploy --dry-run",
    "ops rollback --dry-run",
    "pulumi preview",
)
Timings = dict[str, list[Run]]


def measure(operator: Operator) -> str:
    """Return the rows of the page's table. This leaves the production enlarged."""
    lengthen_history(operator, REVISIONS)
    usual = time_all(operator)
    enlarge(operator)
    lengthen_history(operator, FACTOR * REVISIONS)
    large = time_all(operator)
    return "\n".join(row(command, usual[command], large[command]) for command in COMMANDS)


def time_all(operator: Operator) -> Timings:
    timings: Timings = {command: [] for command in COMMANDS}
    for _ in range(RUNS):
        for command, runs in timings.items():
            tool, *words = command.split()
            runs.append(timed(operator, *(OPS if tool == "ops" else [tool]), *words))
            print(f"{command}: {runs[-1].seconds:.1f} s", flush=True)
    return timings


def enlarge(operator: Operator) -> None:
    """Multiply the services and the variables, in two releases so that one can be rolled back."""
    print("Deploying the large production, which is not timed", flush=True)
    settings = operator.settings()
    # Unlike api's image, this one needs no mounted key and no connection to the database.
    image = templates(operator)["admin"]["spec"]["containers"][0]["image"]
    service = {"image": image, "port": 3000, "secrets": "all", "calls": ["redis"]}
    service |= {"cpu": "10m", "memory": "64Mi"}
    added = range((FACTOR - 1) * len(settings[SERVICES]))
    change(operator, {f"service{number}": service for number in added})
    own = {f"OPTION_{number}": f"value {number}" for number in range(OWN_VARIABLES)}
    change(operator, {"service0": {"environment": own}})
    numbers = range((FACTOR - 1) * len(settings["honeydue:environment"]))
    variables = {f"SETTING_{number}": f"value {number}" for number in numbers}
    operator.edit("honeydue:environment", lambda old: old | variables)
    operator.must(*DEPLOY, "--settings-only", "--no-verify", "--no-backup")
    change(operator, {"service0": {"cpu": "20m"}})
    operator.must(*DEPLOY, "--settings-only", "--no-verify", "--no-backup")


def lengthen_history(operator: Operator, length: int) -> None:
    """Append copies of the last revision. All but the newest get commits of their own."""
    state = json.loads(operator.run("pulumi", "stack", "export").out)
    resources = state["deployment"]["resources"]
    (log,) = (entry for entry in resources if entry["urn"].endswith(f"{STASH}::{LOG}"))
    revisions = log["outputs"]["input"]["revisions"]
    last = json.loads(revisions[-1])
    for number in range(last["number"] + 1, length + 1):
        copy: dict[str, Any] = last | {"number": number, "parent": number - 1}
        copy |= {"action": "deploy", "source": None}
        if number < length:
            commit = f"{number:07}"
            copy |= {"commit": commit, "commits": dict.fromkeys(last["commits"], commit)}
        revisions.append(json.dumps(copy))
    log["inputs"]["input"]["revisions"] = revisions
    operator.must("pulumi", "stack", "import", typed=json.dumps(state))


def row(command: str, usual: list[Run], large: list[Run]) -> str:
    cells = [f"`{command}`"]
    for runs in (usual, large):
        cells.append(f"{median(run.seconds for run in runs):.1f} s")
        cells.append(f"{median(run.cpu_seconds for run in runs):.1f} s")
    return f"| {' | '.join(cells)} |"
