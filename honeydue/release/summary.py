"""Says what a change means, and what is dangerous about it. Pure, and without a secret's value."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final

from honeydue.config import changes, messages, order
from honeydue.config.changes import RELEASE
from honeydue.config.settings import Settings
from honeydue.release.plan import Plan
from honeydue.release.release import Release, longest_prefix

_LONGEST_VALUE: Final = 60  # characters
_SECRET_SETTINGS: Final = (
    "docker:registryAuth",  # a list, which changes as a whole
    *(
        ".".join(map(str, place))
        for place, field in messages.fields(Settings).items()
        if messages.is_secret(field)
    ),
)


@dataclass(frozen=True)
class Summary:
    """`lines`: a label and a text each."""

    lines: list[tuple[str, str]]
    dangers: list[str]

    def __str__(self) -> str:
        return "\n".join(f"{label:<11}{text}" for label, text in self.lines)


def summarize(plan: Plan) -> Summary:
    """Compare the wanted settings with those of the last completed release."""
    current = plan.history.current
    if not current:
        first = ("release", f"{plan.release.commit or 'this'} is the first one to be recorded")
        return Summary([first, *_steps(plan)], [])
    lines = [*_settings(plan, current), *_steps(plan)]
    if plan.history.is_unfinished:
        lines.append(("unfinished", "the last run failed or was killed. This one takes its place"))
        if names := [path.removeprefix("honeydue:") for path in plan.history.attempt.changed]:
            lines.append(("", f"It had begun to change: {', '.join(names)}"))
    if not plan.is_an_attempt:
        lines.insert(0, ("release", "it does not change"))
    return Summary(lines, [*_dangers(plan, current)])


def _settings(plan: Plan, current: Release) -> Iterator[tuple[str, str]]:
    if current.commit != plan.release.commit:
        yield "commit", f"{current.commit or 'none'} → {plan.release.commit or 'none'}"
    before = plan.history.config
    after = changes.applied(plan.settings.config, {changes.IMAGES: None})
    for path, new in changes.difference(before, after).items():
        name = path.removeprefix("honeydue:")
        old = changes.value(before, path)
        if name.startswith(_SECRET_SETTINGS):
            yield "secret", f"{name} {_verb(old, new)}"
        elif path != RELEASE:
            yield "setting", f"{name}{_transition(old, new)}"


def _transition(old: Any, new: Any) -> str:
    """Show both values, unless they are too long for a line."""
    texts = [
        "not set" if value is None else json.dumps(value, ensure_ascii=False)
        for value in (old, new)
    ]
    if max(map(len, texts)) > _LONGEST_VALUE:
        return f" {_verb(old, new)}"
    return f": {' → '.join(texts)}"


def _verb(old: Any, new: Any) -> str:
    if old is None:
        return "is new"
    return "is removed" if new is None else "changes"


def _steps(plan: Plan) -> Iterator[tuple[str, str]]:
    if plan.code_only:
        (target,) = (record for record in plan.history.records if record.number == plan.rollback_to)
        for row in sorted(plan.release.commits.keys() - target.release.images.keys()):
            yield "image", f"{row} keeps its newer image, because {target} has none of it"
    before = plan.history.current.egress if plan.history.current else {}
    for row, ports in plan.release.egress.items():
        if ports != before.get(row):
            yield "egress", f"{row} reaches only these ports outside: {', '.join(map(str, ports))}"
    if plan.takes_a_backup:
        yield "backup", "is taken first"
    yield from _migrations(plan)
    if plan.restarts:
        is_built = len(plan.release.digests) == len(plan.release.commits)
        condition = "" if is_built else ", as far as their images or settings change"
        yield "restart", ", ".join(plan.restarts) + condition


def _migrations(plan: Plan) -> Iterator[tuple[str, str]]:
    table = plan.settings.services
    for job in plan.changed_migrations:
        if job in plan.migrations:
            earlier = ", ".join(sorted(order.predecessors(table)[job.name] & table.keys()))
            when = f", after the rollout of {earlier}" if earlier else ""
            yield "migration", f"preDeploy of {job.row} runs{when}"
        else:
            yield "migration", f"preDeploy of {job.row} does not run: its image has run before"


def _dangers(plan: Plan, current: Release) -> Iterator[str]:
    wanted = plan.release
    earlier = [record.release.settings for record in plan.history.past]
    for path, new in changes.difference(current.settings, wanted.settings).items():
        is_a_secret = path.startswith(changes.ENCRYPTED) and new is not None
        if is_a_secret and any(changes.value(settings, path) == new for settings in earlier):
            yield f"{path.removeprefix('honeydue:')} gets a value that it had before"
    if current.database not in ("", wanted.database):
        yield "the application gets another database"
    yield from _lost_protections(current, wanted)
    for host in sorted(current.hosts - wanted.hosts):
        yield f"the host {host} goes"
    had_backups = changes.value(plan.history.infrastructure, "honeydue:database.backups")
    if had_backups and not plan.settings.database.backups:
        yield "the backups of the database go"


def _lost_protections(old: Release, new: Release) -> Iterator[str]:
    paths = {route.partition("/")[2] for route in old.routes | new.routes}
    named = set()
    for address in sorted(f"{host}/{path}" for host in new.hosts for path in paths):
        if route := longest_prefix(address, new.routes):
            after = new.routes[route]
            for lost in sorted(_protections(old, address, after.row) - {*after.protections}):
                if (route, lost) not in named:
                    named.add((route, lost))
                    yield f"{address} loses {lost}"


def _protections(release: Release, address: str, row: str) -> set[str]:
    """Return what protected this address. For a new one, what protected that path of its row."""
    if route := longest_prefix(address, release.routes):
        return {*release.routes[route].protections}
    path = address.partition("/")[2]
    routes = [longest_prefix(f"{host}/{path}", release.routes) for host in release.hosts]
    exposures = [release.routes[route] for route in routes if route]
    own = [{*exposure.protections} for exposure in exposures if exposure.row == row]
    return set.intersection(*own) if own else set()
