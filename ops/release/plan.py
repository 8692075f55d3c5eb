"""Describes the changes of a release, and asks the operator to agree."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC
from functools import cached_property
from textwrap import shorten
from typing import Final

from honeydue.errors import OpsError
from ops.cluster.drift import Drift
from ops.pulumi.changes import SECRETS, SERVICES, Config, difference
from ops.pulumi.changes import value as value_at
from ops.pulumi.history import ERRORS, PastRelease, timeline
from ops.pulumi.scope import Scope
from ops.pulumi.stack import Stack, Step
from ops.release.commits import Checkout
from ops.terminal import confirmed, say

_NEVER_LOST: Final = ("hcloud:", "cloudflare:", "tls:", "random:")
"""Servers, addresses, records and keys: no release replaces them."""
_OF_A_RELEASE: Final = ("Command::release", "::configuration-")
"""Parts of the URNs that change with each new commit, variable or secret."""


@dataclass(frozen=True)
class Plan:
    """What a release would change. `draft`: the stack with a copy of its settings file."""

    draft: Stack
    config: Config  # of the draft, with secrets in clear
    steps: Sequence[Step] | None  # None: there was no preview
    drifts: Sequence[Drift]
    updates: Sequence[PastRelease]
    scope: Scope

    @property
    def is_empty(self) -> bool:
        return self.steps == [] and not self.drifts

    @cached_property
    def history(self) -> list[PastRelease]:
        return timeline(self.updates)

    @property
    def commit(self) -> str:
        """Of its scope. Empty when nothing is built."""
        return self.scope.commit(self.config)

    @property
    def good(self) -> PastRelease | None:
        """The release that comes back after a failure."""
        return next((past for past in self.history if past.is_good(self.config)), None)

    @property
    def checkout(self) -> Checkout:
        return Checkout(self.draft, next(iter(self.scope.released(self.config)), None))

    def is_current(self) -> bool:
        """False when a `pulumi up` has begun or ended since the preview."""
        seen = [(update.at, update.result == "in-progress") for update in self.updates[:1]]
        return all(
            (update.start_time.replace(tzinfo=UTC), update.result == "in-progress") in seen
            for update in [past for past in self.draft.history(5) if past.kind == "update"][:1]
        )

    def show(self) -> None:
        for warning in dict.fromkeys(self.draft.warnings):
            say(warning, "yellow")
        for name, text in self._lines():
            say(f"  {name:<8} {text}")
        for step in self._losses():
            say(f"DANGER: {_kind(step)} {_name(step)} would be deleted or replaced", "red")

    def agreed(self, question: str, *, yes: bool) -> bool:
        if yes and self._losses():
            what = "--yes does not cover the lines marked DANGER"
            raise OpsError(what, "read those lines, then run the same without --yes")
        return confirmed(question, yes=yes)

    def _lines(self) -> Iterator[tuple[str, str]]:
        before = self.good.config if self.good else {}
        yield from self._commit_lines(self.scope.commit(before))
        for path, value in difference(before, self.config).items():
            name, new = path.partition(".")[2], "not set" if value is None else value
            if path.startswith(SECRETS):
                yield "secret", name
            elif not path.startswith(SERVICES):
                yield "setting", f"{name} → {new}"
            elif "." not in name:
                yield "service", f"{name} is {'removed' if value is None else 'new'}"
            elif not name.endswith(".build") or self._builds_differ(before, path):
                text = new if isinstance(new, str) else json.dumps(new, ensure_ascii=False)
                yield "service", f"{name} → {shorten(text, 90, placeholder=' …')}"
        for drift in self.drifts:
            yield "restore" if drift.manifest else "delete", f"{drift.name}: {drift}"
        others = [
            step for step in self.steps or () if not any(part in step.urn for part in _OF_A_RELEASE)
        ]
        for operation in sorted({step.op.value for step in others}):
            kinds = Counter(_kind(step) for step in others if step.op.value == operation)
            yield operation, ", ".join(f"{count} {kind}" for kind, count in kinds.items())
        yield "details", str(self.draft.log)

    def _commit_lines(self, old: str) -> Iterator[tuple[str, str]]:
        if self.commit and old not in ("", self.commit):
            yield "commit", f"{self.commit}, {self.checkout.compare(old, self.commit)}"
            history = timeline(self.updates, self.scope)
            last = next((past for past in history if past.commit == self.commit), None)
            if last and last.result == ERRORS:
                yield "careful", f"{ERRORS} when it ran"
            if left := next((past.left for past in history if past.commit == self.commit), None):
                yield "careful", f"it was rolled back at {left.astimezone():%H:%M on %d %b}"
        elif self.commit:
            yield "commit", f"{self.commit}, the last good one" if old else self.commit

    def _builds_differ(self, before: Config, path: str) -> bool:
        """False when the line about the commit has said it all."""
        old, new = (value_at(config, path) or {} for config in (before, self.config))
        return bool({**old, "commit": self.commit} != new)

    def _losses(self) -> list[Step]:
        return [
            step
            for step in self.steps or ()
            if step.op.value in ("delete", "replace")
            and step.type.startswith(_NEVER_LOST)
            and "Kubeconfigs$" not in step.urn  # a person's key, which the settings renew
        ]


def changing(steps: Sequence[Step]) -> list[Step]:
    """The steps that create, update, replace or delete something."""
    return [step for step in steps if step.op.value in ("create", "update", "replace", "delete")]


def _kind(step: Step) -> str:
    return step.type.rpartition(":")[2]


def _name(step: Step) -> str:
    return step.urn.rpartition("::")[2]
