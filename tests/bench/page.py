"""docs/benchmarks.md, from what was measured."""

from __future__ import annotations

import os
import platform
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from rehearsal.tools.programs import PULUMI_VERSION
from tests.bench.measure import Cost, Step

TEXT: Final = """\
# How fast it is

Written by `make bench` on {date}: Pulumi {pulumi}, Python {python}, {cores} processors, in a
rehearsal. {busy}

Each figure is a ratio of two things that were measured in the same session.

| | CPU | wall time |
|---|---|---|
{ratios}

Previews and releases are medians of {rounds} runs, the rest is one run. An empty program is `import
pulumi`. Each of the 100 or 1,000 resources is a password that depends on nothing. Pulumi writes the
whole state after each step when it is in a folder or a bucket: the more resources there are, the
more each of them takes.

{built}, on both sides.
`ops deploy` also shows a preview, looks whether the other two services have changed, and asks
the public URLs. Both wait as long for the pods, and the rest is mostly processor time: the
faster the machine, the smaller the ratio.

## More nodes

Up to five are managers, the rest workers. Each figure is a multiple of a preview with three nodes
and nothing to change.

| nodes | preview: CPU | wall time | the `up` that added the last ones, for each: wall time |
|---|---|---|---|
{nodes}

Pulumi's SDK grows faster than the nodes: it follows all earlier dependencies of each new resource,
to find a circle.

## Where the CPU time of a preview goes

| | production | empty program |
|---|---|---|
{parts}

The imports are mostly Pulumi's SDK and pydantic:
[the vendors' types are not among them](decisions.md#packages).

## What the first `up` waits for

The critical path is the chain of dependencies whose steps took longest: no `up` can be shorter.

| step | share |
|---|---|
{path}
"""


@dataclass(frozen=True)
class Results:
    """Times in seconds."""

    load: float  # processes that wanted a processor before anything was measured
    rounds: int
    up: float
    path: Sequence[Step]
    preview: Cost
    empty: Cost
    imports: float
    many: Mapping[int, tuple[Cost, Cost]]  # how many resources: their `up`, and a preview after it
    nodes: Mapping[int, tuple[Cost, Cost]]  # the same, of nodes; each `up` adds to those before
    deploy: float
    by_hand: float
    built: bool  # whether releases were built and pushed for real


def page(found: Results) -> str:
    preview, empty, cores = found.preview, found.empty, os.cpu_count() or 1
    path = sum(step.seconds for step in found.path)
    ratios = [
        (
            "preview with nothing to change / preview of an empty program",
            f"**{preview.cpu / empty.cpu:.1f}**",
            f"{preview.wall / empty.wall:.1f}",
        ),
        ("first `up` / its critical path", "", f"**{found.up / path:.2f}**"),
        (
            "`ops deploy` of a change in the api / the same by `docker buildx build` and `kubectl`",
            "",
            f"**{found.deploy / found.by_hand:.1f}**",
        ),
    ]
    for count, costs in found.many.items():
        for verb, cost in zip(("`up`", "preview"), costs, strict=True):
            each = (cost.cpu - empty.cpu) / count / empty.cpu
            wall = (cost.wall - empty.wall) / count / empty.wall
            what = f"{verb} of {count:,} resources: each of them / preview of an empty program"
            ratios.append((what, f"{each:.1%}", f"{wall:.1%}"))
    nodes, before = [("3", "1", "1", "")], 3
    for count, (up, later) in found.nodes.items():
        each = up.wall / (count - before) / preview.wall
        ratio = f"{later.cpu / preview.cpu:.1f}", f"{later.wall / preview.wall:.1f}"
        nodes.append((str(count), *ratio, f"{each:.1f}"))
        before = count
    python = preview.program - found.imports
    parts = [
        ("Pulumi's engine", preview.engine, empty.engine),
        ("Python: the program's imports", found.imports, 0),
        ("Python: its start, Pulumi's SDK, the registrations", python, empty.program),
        ("our plugins", preview.plugins, empty.plugins),
    ]
    return TEXT.format(
        date=f"{datetime.now(UTC):%Y-%m-%d}",
        pulumi=PULUMI_VERSION,
        python=platform.python_version(),
        cores=cores,
        busy=f"**Other work kept the machine busy (load {found.load:.0f}): wall times say little.**"
        if found.load > cores
        else "Nothing else ran on the machine.",
        rounds=found.rounds,
        ratios=rows(ratios),
        nodes=rows(nodes),
        built="Each release is built and pushed"
        if found.built
        else "No image is built (that needs root)",
        parts=rows(
            (name, f"{ours / preview.cpu:.0%}", f"{theirs / empty.cpu:.0%}")
            for name, ours, theirs in parts
        ),
        path=rows(
            (f"`{step.name}`", f"{step.seconds / path:.0%}")
            for step in found.path
            if step.seconds > path / 50
        ),
    )


def rows(cells: Iterable[Sequence[str]]) -> str:
    return "\n".join(f"| {' | '.join(row)} |" for row in cells)
