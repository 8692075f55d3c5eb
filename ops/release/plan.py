"""Describes the changes of a release, and asks the operator to agree."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from honeydue.errors import OpsError
from ops.pulumi.changes import RELEASE, SECRETS, Change, difference
from ops.pulumi.history import PastRelease, last_good, releases
from ops.pulumi.stack import Stack, Step
from ops.release.commits import Checkout
from ops.terminal import confirmed, say

_NEVER_LOST: Final = ("hcloud:", "cloudflare:", "tls:", "random:")
"""Servers, addresses, records and keys: no release replaces them."""
_OF_A_RELEASE: Final = ("Command::release", "::configuration-")
"""Parts of the URNs that change with each new commit, variable or secret."""


@dataclass(frozen=True)
class Plan:
    draft: Stack
    config: Change  # of the draft, with secrets in clear
    steps: Sequence[Step]
    history: Sequence[PastRelease]

    @staticmethod
    def of(draft: Stack) -> Plan:
        history = releases(draft, secrets=True)  # first, so that `is_current` misses no update
        steps = draft.preview(quiet=True)
        changes = [s for s in steps if s.op.value in ("create", "update", "replace", "delete")]
        return Plan(draft, draft.config(secrets=True), changes, history)

    @property
    def commit(self) -> str:
        return str(self.config[RELEASE])

    @property
    def good(self) -> PastRelease | None:
        """The release that comes back after a failure."""
        return last_good(self.history)

    def is_current(self) -> bool:
        """False when a `pulumi up` has begun or ended since the preview."""
        seen = [(each.at, each.result) for each in self.history[:1]]
        return all((each.at, each.result) in seen for each in releases(self.draft, 5)[:1])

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
        good = self.good
        if good and good.commit != self.commit:
            yield (
                "commit",
                f"{self.commit}, {Checkout(self.draft).compare(good.commit, self.commit)}",
            )
            if left := next(
                (each.left for each in self.history if each.commit == self.commit), None
            ):
                yield "careful", f"it was rolled back at {left.astimezone():%H:%M on %d %b}"
        else:
            yield "commit", f"{self.commit}, the last good one" if good else self.commit
        for path, value in difference(good.config if good else {}, self.config).items():
            name, new = path.partition(".")[2], "not set" if value is None else value
            yield ("secret", name) if path.startswith(SECRETS) else ("setting", f"{name} → {new}")
        others = [
            step for step in self.steps if not any(each in step.urn for each in _OF_A_RELEASE)
        ]
        for operation in sorted({step.op.value for step in others}):
            kinds = Counter(_kind(step) for step in others if step.op.value == operation)
            yield operation, ", ".join(f"{count} {kind}" for kind, count in kinds.items())
        yield "details", str(self.draft.log)

    def _losses(self) -> list[Step]:
        return [
            step
            for step in self.steps
            if step.op.value in ("delete", "replace")
            and step.type.startswith(_NEVER_LOST)
            and "Kubeconfigs$" not in step.urn  # a person's key, which the settings renew
        ]


def _kind(step: Step) -> str:
    return step.type.rpartition(":")[2]


def _name(step: Step) -> str:
    return step.urn.rpartition("::")[2]
