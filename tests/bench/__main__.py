"""`make bench`: how fast production is on Pulumi's own CLI. Writes docs/benchmarks.md.

Everything runs in a rehearsal of its own, in a temporary folder. Each figure is a ratio of two
things that were measured in the same session, because seconds say more about the machine.
"""

from __future__ import annotations

import base64
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median
from typing import Final

from pulumi.automation.events import EngineEvent

from ops.pulumi.stack import Stack
from rehearsal import images, serve
from rehearsal.environment import STACK, environment
from rehearsal.home import Home
from rehearsal.registry import gitea, service
from tests.bench.measure import Cost, Step, critical_path, measure, middle, python_seconds
from tests.bench.page import Results, page
from tests.production.operator import Operator

ROUNDS: Final = 3
PREVIEW: Final = ("pulumi", "preview", "--expect-no-changes")
UP: Final = ("pulumi", "up", "--yes", "--skip-preview")
ROOT: Final = Path(__file__).resolve().parents[2]
EMPTY: Final = "import pulumi\n"
MANY: Final = """\
from pulumi_random import RandomPassword

for number in range({count}):
    RandomPassword(f"password-{{number}}", length=8, special=False)
"""
MANAGERS: Final = 5
NODES: Final = (15, 50)  # the rest are workers
# Kubernetes admits images by their digest only.
BY_HAND: Final = """\
tag={image}:$(git rev-parse --short=7 HEAD)
export BUILDX_BUILDER=honeydue-builder
docker buildx build --target api --platform linux/amd64 --provenance=false --push --tag $tag .
digest=$(docker buildx imagetools inspect $tag --format '{{{{json .Manifest.Digest}}}}' | tr -d '"')
kubectl -n honeydue set image deployment/api api={image}@$digest
kubectl -n honeydue rollout status deployment/api
"""


def small_program(folder: Path, name: str, text: str) -> Path:
    """A Pulumi project with a stack of its own."""
    program = folder / name
    program.mkdir()
    settings = f"name: {name}\nruntime: {{name: python, options: {{virtualenv: {sys.prefix}}}}}\n"
    (program / "Pulumi.yaml").write_text(settings)
    (program / "__main__.py").write_text(text)
    subprocess.run(["pulumi", "stack", "init", STACK], cwd=program, check=True, capture_output=True)
    return program


def imports(program: Path) -> float:
    """CPU time that the program's own imports take, beside `import pulumi`."""
    text = (program / "__main__.py").read_text()
    code = "\n".join(line for line in text.splitlines() if line.startswith(("import ", "from ")))
    return median(
        python_seconds(code, program) - python_seconds(EMPTY, program) for _ in range(ROUNDS)
    )


def first_up(checkout: Path) -> tuple[float, list[Step]]:
    """Production from nothing: how long `up` took, and the steps of its critical path."""
    begun: dict[str, float] = {}
    took: dict[str, float] = {}

    def note(event: EngineEvent) -> None:
        if event.resource_pre_event:
            begun[event.resource_pre_event.metadata.urn] = time.monotonic()
        if event.res_outputs_event:
            urn = event.res_outputs_event.metadata.urn
            took[urn] = time.monotonic() - begun[urn]

    stack = Stack.open(STACK, checkout)
    start = time.monotonic()
    stack.up(message="bench", on_event=note, quiet=True)
    return time.monotonic() - start, critical_path(stack.export()["resources"], took)


def more_nodes(home: Home, checkout: Path) -> dict[int, tuple[Cost, Cost]]:
    """How many nodes: the `up` that adds the last of them, and a preview after it."""
    operator, found = Operator(checkout, home.root), {}
    for count in (MANAGERS, *NODES):
        nodes = [
            {"name": f"honeydue-{n}", "role": "manager" if n <= MANAGERS else "worker"}
            for n in range(1, count + 1)
        ]
        operator.edit("honeydue:cluster", lambda cluster, new=nodes: cluster | {"nodes": new})
        found[count] = (measure(home, checkout, *UP), measure(home, checkout, *PREVIEW))
    return found


def releases(home: Home, checkout: Path) -> tuple[float, float]:
    """Seconds of `ops deploy` of a change in the api, and of the same release by hand."""
    app = images.app_folder(home)
    page = app / "api" / "landing" / "index.html"  # in the api's binary; a comment would not be

    def commit() -> None:
        page.write_text(f"{page.read_text()}<!-- Another release -->\n")
        who = ("-c", "user.name=bench", "-c", "user.email=bench@honeydue.test")
        git = ["git", *who, "commit", "--quiet", "--all", "--message", "Another release"]
        subprocess.run(git, cwd=app, check=True)

    by_ops, by_hand = [], []
    for _ in range(ROUNDS):
        commit()
        deploy = (sys.executable, "-m", "ops", "deploy", "--yes")
        by_ops.append(measure(home, checkout, *deploy).wall)
    # Afterwards: Pulumi does not overwrite what kubectl has changed.
    image = Stack.open(STACK, checkout).outputs()["images"]["api"].partition("@")[0]
    login = base64.b64encode(f"{gitea.USER}:{gitea.PASSWORD}".encode()).decode()
    auths = {image.partition("/")[0]: {"auth": login}}
    os.environ["DOCKER_AUTH_CONFIG"] = json.dumps({"auths": auths})
    for _ in range(ROUNDS):
        commit()
        by_hand.append(measure(home, app, "sh", "-ec", BY_HAND.format(image=image)).wall)
    return median(by_ops), median(by_hand)


def run(folder: Path, say: Callable[[str], None]) -> Results:
    load = os.getloadavg()[0]
    checkout = Operator.in_folder(folder).checkout
    home = Home(checkout / ".rehearsal")  # where the stack's settings look for the application
    # The program's own commands run where this was started.
    assert Operator(checkout, home.root).rehearsal("env").code == 0
    try:
        os.environ.update(environment(home))
        if not service.why_not():
            say("the registry and the builder")
            images.turn_on(home)
        say("the first up of production")
        up, path = first_up(checkout)

        say("previews with nothing to change, in turns with those of an empty program")
        nothing = small_program(folder, "empty", EMPTY)
        measure(home, nothing, *UP)
        turns = [
            (measure(home, checkout, *PREVIEW), measure(home, nothing, *PREVIEW))
            for _ in range(ROUNDS)
        ]
        preview, empty = (middle(costs) for costs in zip(*turns, strict=True))

        many = {}
        for count in (100, 1000):
            say(f"{count} resources")
            program = small_program(folder, f"many-{count}", MANY.format(count=count))
            many[count] = (measure(home, program, *UP), measure(home, program, *PREVIEW))

        say("releases, by ops deploy and by hand")
        deploy, by_hand = releases(home, checkout)
        imported = imports(checkout)
        say("more nodes")
        nodes = more_nodes(home, checkout)
        built = images.is_on(home)
    finally:
        serve.down(home)
    return Results(
        load, ROUNDS, up, path, preview, empty, imported, many, nodes, deploy, by_hand, built
    )


def main() -> int:
    began = time.monotonic()

    def say(line: str) -> None:
        print(f"{time.monotonic() - began:5.0f} s  {line}", flush=True)

    with tempfile.TemporaryDirectory(prefix="honeydue-bench-") as folder:
        found = run(Path(folder), say)
    (ROOT / "docs" / "benchmarks.md").write_text(page(found))
    say("docs/benchmarks.md is written")
    return 0


if __name__ == "__main__":
    sys.exit(main())
