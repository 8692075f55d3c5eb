"""`make bench`: how long an operator waits. Writes docs/benchmarks.md.

Everything runs in a rehearsal of its own, in a temporary folder. Each figure is a ratio of two
times from the same session, because seconds say more about the machine.
"""

from __future__ import annotations

import base64
import json
import os
import shlex
import sys
import tempfile
import time
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final

from honeydue.release.store import ARCHIVE
from rehearsal import images, serve
from rehearsal.environment import STACK
from rehearsal.home import REPOSITORY, Home
from rehearsal.registry import gitea, service
from rehearsal.tools.binaries import PULUMI_VERSION
from tests.production.operator import OPS, Operator
from tests.production.test_table import templates
from tests.production.test_upgrade import take_version_2
from tests.production.user import User

ROUNDS: Final = 3
PREVIEW: Final = ("pulumi", "preview", "--expect-no-changes")
# Kubernetes admits images by their digest only.
BY_HAND: Final = """\
cd {app}
tag={image}:$(git rev-parse --short=7 HEAD)
export BUILDX_BUILDER=honeydue-builder DOCKER_AUTH_CONFIG={login}
docker buildx build --target api --platform linux/amd64 --provenance=false --push --tag $tag .
digest=$(docker buildx imagetools inspect $tag --format '{{{{json .Manifest.Digest}}}}' | tr -d '"')
kubectl -n honeydue set image deployment/api api={image}@$digest
kubectl -n honeydue rollout status deployment/api
"""
PAGE: Final = """\
# How fast it is

Written by `make bench` on {date}: Pulumi {pulumi}, {cores} processors, in a rehearsal.

Each figure is a ratio of two wall times from the same session, and a median of {rounds} or more.

| this | takes so many times as long as | |
|---|---|---|
| a preview with nothing to change | a preview of an empty program | **{preview}** |
| that preview | that of version 2.0, without summary and drift | **{version_2}** |
| that preview with 5 managers and 10 agents | the one with 3 managers | **{nodes}** |
| that preview with 30 services | the one with 3 | **{services}** |
| that preview with 2,000 revisions | the one with a few | **{history}** |
| `ops deploy --no-verify` of a change in the api | buildx and `kubectl` | **{deploy}** |
| that deploy, verified for 60 s at 3 requests a second | the one without | **{verified}** |
| `ops rollback --no-verify` of that change | `kubectl rollout undo` | **{rollback}** |

Each of the 27 other services has a port, and every third one a host.

`ops deploy` also shows a preview, takes a backup, checks whether the other two services have
changed, and asks the public URLs.
Both sides build and push the image, and both wait for the pods.
"""


def seconds(operator: Operator, *command: str) -> float:
    began = time.monotonic()
    operator.must(*command)
    return time.monotonic() - began


def preview_against_empty(operator: Operator, folder: Path) -> float:
    """The two take turns, so other work on the machine slows both."""
    settings = f"name: empty\nruntime: {{name: python, options: {{virtualenv: {sys.prefix}}}}}\n"
    folder.mkdir()
    (folder / "Pulumi.yaml").write_text(settings)
    (folder / "__main__.py").write_text("import pulumi\n")
    empty = Operator(folder, operator.home)
    empty.must("pulumi", "stack", "init", STACK)
    empty.up()
    return median(seconds(operator, *PREVIEW) / seconds(empty, *PREVIEW) for _ in range(ROUNDS))


def preview_against_version_2(operator: Operator, folder: Path) -> float:
    """Each version has a production of its own, and they take turns."""
    old = Operator.in_folder(folder)
    take_version_2(old.checkout)
    try:
        assert old.rehearsal().code == 0
        return median(
            seconds(operator, *PREVIEW) / seconds(old, *PREVIEW) for _ in range(3 * ROUNDS)
        )
    finally:
        old.rehearsal("reset")


def long_history_against_short(operator: Operator) -> float:
    """The two states take turns. The added revisions are copies of the newest one."""
    short = operator.run("pulumi", "stack", "export").out
    state = json.loads(short)
    (archive,) = (one for one in state["deployment"]["resources"] if one["type"] == ARCHIVE)
    revisions = archive["outputs"]["revisions"]
    newest = json.loads(revisions[-1])
    revisions += [json.dumps({**newest, "number": n + 1}) for n in range(len(revisions), 2000)]

    def preview(exported: str) -> float:
        operator.must("pulumi", "stack", "import", typed=exported)
        return seconds(operator, *PREVIEW)

    return median(preview(json.dumps(state)) / preview(short) for _ in range(2 * ROUNDS))


def more_nodes_against_three(operator: Operator) -> float:
    three = median(seconds(operator, *PREVIEW) for _ in range(ROUNDS))
    nodes = [
        {"name": f"honeydue-{number}", "role": "manager" if number <= 5 else "agent"}
        for number in range(1, 16)
    ]
    operator.edit("honeydue:cluster", lambda cluster: cluster | {"nodes": nodes})
    operator.up()
    return median(seconds(operator, *PREVIEW) for _ in range(ROUNDS)) / three


def thirty_services_against_three(operator: Operator) -> float:
    before = operator.settings()["honeydue:services"]
    three = median(seconds(operator, *PREVIEW) for _ in range(ROUNDS))
    row = {"image": f"service@sha256:{'0' * 64}", "port": 80, "cpu": "10m", "memory": "64Mi"}
    rows = {f"service-{n}": row | {"hosts": [] if n % 3 else [f"service-{n}"]} for n in range(27)}
    operator.edit("honeydue:services", lambda _: before | rows)
    operator.up()
    thirty = median(seconds(operator, *PREVIEW) for _ in range(ROUNDS))
    operator.edit("honeydue:services", lambda _: before)
    operator.up()
    return thirty / three


def rollback_against_by_hand(operator: Operator) -> float:
    """Each goes one release back, until the last new pod is available. They take turns."""
    kubectl, ratios = "kubectl -n honeydue rollout", []
    by_hand = f"{kubectl} undo deployment/api; {kubectl} status deployment/api"
    for _ in range(ROUNDS):
        change_the_api(operator)
        operator.must(*OPS, "deploy", "--yes", "--no-verify")
        undo = seconds(operator, "sh", "-ec", by_hand)
        operator.must("sh", "-ec", by_hand)  # A second undo brings the new release again.
        ratios.append(seconds(operator, *OPS, "rollback", "--yes", "--no-verify") / undo)
    return median(ratios)


def change_the_api(operator: Operator) -> None:
    source = images.app_folder(Home(operator.home)) / "api" / "main.go"
    source.write_text(source.read_text().replace('"honeyDue', '"honeyDue!'))
    images.commit(Home(operator.home), "Another release")


def deploy_against_by_hand(operator: Operator) -> float:
    app = images.app_folder(Home(operator.home))

    def release(*command: str) -> float:
        change_the_api(operator)
        return seconds(operator, *command)

    by_ops = median(release(*OPS, "deploy", "--yes", "--no-verify") for _ in range(ROUNDS))
    image = templates(operator)["api"]["spec"]["containers"][0]["image"].partition("@")[0]
    password = base64.b64encode(f"{gitea.USER}:{gitea.PASSWORD}".encode()).decode()
    credentials = json.dumps({"auths": {image.partition("/")[0]: {"auth": password}}})
    script = BY_HAND.format(app=shlex.quote(str(app)), image=image, login=shlex.quote(credentials))
    by_hand = median(release("sh", "-ec", script) for _ in range(ROUNDS))
    operator.must(*OPS, "repair", "--yes")
    return by_ops / by_hand


def verified_against_unverified(operator: Operator) -> float:
    def deploy(*options: str) -> float:
        change_the_api(operator)
        return seconds(operator, *OPS, "deploy", "--yes", *options)

    operator.edit("honeydue:verifySeconds", lambda _: "60")
    with User(operator).requesting(["/"], per_second=3):
        ratio = median(deploy() / deploy("--no-verify") for _ in range(ROUNDS))
    operator.edit("honeydue:verifySeconds", lambda _: "0")
    operator.up()
    return ratio


def measure(operator: Operator, folder: Path) -> str:
    """The text of the page."""
    print("a rehearsal from nothing", flush=True)
    rehearsed = operator.rehearsal("--images")
    assert rehearsed.code == 0, rehearsed.text
    measurements: dict[str, Callable[[Operator], float]] = {
        "rollback": rollback_against_by_hand,
        "version_2": partial(preview_against_version_2, folder=folder / "old"),
        "preview": partial(preview_against_empty, folder=folder / "empty"),
        "history": long_history_against_short,
        "deploy": deploy_against_by_hand,
        "verified": verified_against_unverified,
        "services": thirty_services_against_three,
        "nodes": more_nodes_against_three,
    }
    figures = {}
    for name, measurement in measurements.items():
        print(f"{name}: ", end="", flush=True)
        figures[name] = f"{measurement(operator):.2f}"
        print(figures[name], flush=True)
    date = f"{datetime.now(UTC):%Y-%m-%d}"
    return PAGE.format(
        date=date, pulumi=PULUMI_VERSION, cores=os.cpu_count(), rounds=ROUNDS, **figures
    )


def main() -> None:
    if why := service.why_not():
        sys.exit(f"error: {why}")
    with tempfile.TemporaryDirectory(prefix="honeydue-bench-") as folder:
        checkout = Operator.in_folder(Path(folder)).checkout
        home = checkout / ".rehearsal"  # where the stack's settings look for the application
        try:
            page = measure(Operator(checkout, home), Path(folder))
        finally:
            serve.down(Home(home))
    (REPOSITORY / "docs" / "benchmarks.md").write_text(page)
    print("docs/benchmarks.md is written")


if __name__ == "__main__":
    main()
