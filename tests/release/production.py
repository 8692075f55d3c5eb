"""A production without a cluster: the program's own decisions, in the order of release/run.py.

tests/program/test_run.py holds the program to that order.
"""

from __future__ import annotations

import json
from dataclasses import dataclass, field, replace
from functools import cache
from hashlib import sha256
from typing import Any, Final, Literal

from honeydue.config import changes, sides
from honeydue.config.changes import Config
from honeydue.config.parsing import parse
from honeydue.config.settings import Settings
from honeydue.release.history import History
from honeydue.release.plan import Plan
from honeydue.release.release import Release
from honeydue.release.rollback import choose_record, plan_rollback
from tests.program.test_whole_program import EVERYTHING
from tests.settings import sample

End = Literal["passes", "fails", "was broken"]
USERS: Final = "anna:$2y$05$" + "a" * 53
PASSWORD: Final = [{"basicAuth": {"secret": "USERS"}}]
FIRST: Final = changes.applied(
    sample.settings(EVERYTHING).config,
    {
        "honeydue:release": "aaaaaaa",
        "honeydue:images": None,
        "honeydue:dns.adminHosts": None,
        "honeydue:dns.adminEmails": None,
        "honeydue:environment.POSTGRES_DB": "honeydue",
        "honeydue:services.api.preDeploy": ["migrate"],
    },
)


def edited(config: Config, edits: dict[str, Any]) -> dict[str, Any]:
    return changes.applied(config, {f"honeydue:{path}": new for path, new in edits.items()})


def settings_of(config: Config) -> Settings:
    return _parsed(json.dumps(config, sort_keys=True))


@cache
def _parsed(text: str) -> Settings:
    return parse("prod", json.loads(text))


@dataclass(frozen=True)
class Production:
    history: History = field(default_factory=History)

    def plan(self, config: Config) -> Plan:
        return Plan(self.history, settings_of(config))

    def plan_rollback(self, wanted: str | None = None, *, code_only: bool = False) -> Plan:
        record = choose_record(self.history, wanted)
        return plan_rollback("prod", self.history, record, code_only=code_only)

    def run(self, plan: Plan, end: End = "passes") -> Production:
        """A run that is killed leaves the same history as one that fails."""
        failing = ["https://api.myhoneydue.com/"] if end == "was broken" else []
        infrastructure = sides.infrastructure_of(plan.settings.config)
        begun = {"attempt": plan.attempt(failing), "infrastructure": infrastructure}
        history = self.history.model_copy(update=begun)
        if end != "fails":
            history = history.completed(
                _built(plan),
                failing_urls=failing,
                who="anna@laptop",
                time="2026-12-27T03:00:00+00:00",
            )
        return replace(self, history=history)


def _built(plan: Plan) -> Release:
    if len(plan.release.digests) == len(plan.release.commits):
        return plan.release
    keys = [build.key(row) for row, build in plan.settings.builds.items()]
    built = {key: f"sha256:{sha256(key.encode()).hexdigest()}" for key in keys}
    return Release.of(plan.settings, built | plan.release.digests)
