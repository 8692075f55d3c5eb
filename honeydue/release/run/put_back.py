"""Returns services to their earlier pods after a failed deploy, as Argo Rollouts' abort does.

It is not a rollback: routes, Redis, jobs and migrations stay, and the deploy remains unfinished.
docs/reference/deploys.md has the rule.
"""

from __future__ import annotations

import time
from collections.abc import Collection
from typing import Final

from lightkube.resources.apps_v1 import Deployment

from honeydue.clients.kubernetes.objects import filled
from honeydue.diagnostics.diagnosis import is_in_canary
from honeydue.errors import OpsError
from honeydue.release.run.announcement import progress
from honeydue.release.run.rollouts import Rollouts
from honeydue.release.run.run import Run
from honeydue.release.workloads import rollout

WAIT_SECONDS: Final = 60
"""How long to wait for all earlier pods. Kubernetes continues without us."""
RULE: Final = "docs/reference/deploys.md#what-a-failed-deploy-puts-back"


def choose(run: Run, unfinished: Collection[str], broken: Collection[str]) -> set[str]:
    """Return the services that may go back, given the unfinished and the broken rollouts.

    That leaves a mix of old and new pods through which the deploy has already passed.
    """
    plan = run.plan
    if not plan.puts_services_back:
        return set()
    if plan.changes_access:  # An old secret may have been revoked, or may have leaked.
        return {name for name in broken if name in unfinished or name not in plan.callees}
    waited = (name for name, earlier in run.predecessors.items() if earlier.intersection(broken))
    return {*unfinished, *broken, *waited}


class PutBack:
    """Undoes a failed deploy's rollouts: call `start`, then `wait`. Neither raises OpsError."""

    def __init__(self, run: Run, rollouts: Rollouts) -> None:
        self._run = run
        self._rollouts = rollouts
        self._cluster = rollouts.cluster
        self._broken: set[str] = set()
        self._verdict = ""
        self._started: list[str] = []
        self._problems: list[str] = []

    def start(self, error: OpsError) -> None:
        """Give each chosen Deployment its earlier spec."""
        rollouts = self._rollouts
        self._broken = rollouts.broken(error)
        self._verdict = error.what.partition("\n")[0]
        chosen = choose(self._run, rollouts.under_way, self._broken)
        for name in rollouts.replaced:
            if name in chosen and name not in rollouts.undone:
                try:
                    self._undo(name)
                except OpsError as again:
                    self._problems.append(f"{name} was not put back: {again.what}")

    def _undo(self, name: str) -> None:
        earlier, watch = self._rollouts.replaced[name]
        live = watch.read()  # It raises if the pods or their number were changed manually.
        if filled(live.spec).paused and not is_in_canary(live):
            raise OpsError("its rollout was paused manually")
        rollout.undo(self._cluster, name, earlier, filled(earlier.spec).to_dict())
        self._started.append(name)
        self._rollouts.note_undoing(name)
        rollout.start_all_pods(self._cluster, rollout.observed(self._cluster, name, progress()))

    def wait(self) -> list[str]:
        """Wait for the earlier pods. Return the lines that say what is back, and what is not."""
        if self._started:
            progress()(f"{self._verdict}. Putting back {', '.join(self._started)}")
        deadline, back = time.monotonic() + WAIT_SECONDS, []

        def has_ended(live: Deployment) -> bool:
            return rollout.is_rolled_out(live) or time.monotonic() > deadline

        for name in self._started:
            try:
                live = rollout.wait(self._cluster, name, progress("putting back "), until=has_ended)
                if not rollout.is_rolled_out(live):
                    raise OpsError(f"its earlier pods are not all ready after {WAIT_SECONDS} s")
            except OpsError as again:
                self._problems.append(f"{name} is not back yet: {again.what}")
            else:
                back.append(name)
                self._rollouts.note_undone(name)
        lines = []
        if back:
            lines.append(f"put back on the earlier pods: {', '.join(back)}. Any migration remains")
        if kept := self._broken.difference(self._started, self._rollouts.undone):
            lines.append(f"left on the failed release: {', '.join(sorted(kept))}. See {RULE}")
        for name, old in self._rollouts.renamed_from.items():
            if old and name in self._broken:
                lines.append(f"{', '.join(old)} was stopped for {name}, and stays stopped")
        return [*lines, *self._problems]
