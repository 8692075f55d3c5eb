"""Compares a release's requests with those of the old pods, and of the time before it.

docs/decisions.md explains the thresholds. tests/honeydue/health/test_comparison.py simulates them.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import cached_property
from typing import Final, Literal

from honeydue.health.requests import (
    Counts,
    Outcome,
    Request,
    ended_within,
    long_polls,
    users_get_errors,
    with_long_polls,
)

SIGNIFICANCE: Final = 0.0005
"""The p-value below which a difference counts. It is low because a canary is tested each second."""
LAST_SIGNIFICANCE: Final = 0.005
"""The same for the last test of a canary whose result is still unclear after the overtime."""
SUSPICION: Final = 0.3
"""The p-value below which a canary is not promoted yet."""
ENOUGH_REQUESTS: Final = 20
"""The minimum number of requests for which an absence of errors is meaningful."""
QUIET_SECONDS: Final = 10
"""How long to observe a canary before concluding that there is too little traffic to judge it."""
WARM_UP_SECONDS: Final = 12
"""How long a new pod may be slow: ten seconds, after Traefik has taken two to route to it."""
OVERTIME_SECONDS: Final = 30
"""How long past `honeydue:verifySeconds` a canary may run while its result is unclear."""
HANG_SECONDS: Final = 135
"""By then Cloudflare has given up on a hanging request, so it is in the access log."""
_WINDOWS: Final = (15, 60)
"""The seconds over which traffic is compared: for a busy service, and for a quiet one."""
_ASSETS: Final = (".js", ".mjs", ".css", ".map")

Regression = Outcome | Literal["missing"]
"""What a release has more of. `missing` requests have not ended, or went to other pods."""


def p_value(new: Counts, old: Counts) -> float:
    """Return the p-value for `new` having a higher rate than `old`.

    This is the probability of at least this many affected requests in `new` if the true rates are
    equal (Fisher's exact test, one-sided).
    """
    affected = new.affected + old.affected
    all_ways = _log_choose(new.requests + old.requests, affected)
    return sum(
        math.exp(
            _log_choose(new.requests, own) + _log_choose(old.requests, affected - own) - all_ways
        )
        for own in range(new.affected, min(affected, new.requests) + 1)
    )


def _at_most(count: int, total: int, share: float) -> float:
    """Return the probability of getting at most `count` of `total` requests (binomial test)."""
    return sum(
        math.exp(
            _log_choose(total, own) + own * math.log(share) + (total - own) * math.log1p(-share)
        )
        for own in range(count + 1)
    )


def _log_choose(total: int, chosen: int) -> float:
    return math.lgamma(total + 1) - math.lgamma(chosen + 1) - math.lgamma(total - chosen + 1)


def is_worse(new: Counts, old: Counts) -> bool:
    """Return True if `new` has a significantly higher rate than `old`."""
    return new.affected >= 3 and new.rate > old.rate and p_value(new, old) < SIGNIFICANCE


def _latest(requests: Collection[Request], count: int) -> list[Request]:
    return sorted(requests, key=lambda one: one.ended)[-count:]


def _last_third(requests: Collection[Request]) -> list[Request]:
    return _latest(requests, max(len(requests) // 3, ENOUGH_REQUESTS))


def most_are(outcome: Outcome, requests: Collection[Request]) -> bool:
    """Return True if most of the latest requests, and at least five, had this outcome."""
    counts = Counts.of(_last_third(requests), outcome)
    return counts.affected >= 5 and counts.rate > 0.5


# Against the time before the release


@dataclass(frozen=True)
class Baseline:
    """A service's requests in the minutes before a release's first migration or new pod."""

    at: datetime
    logged: Sequence[Request] = ()
    is_complete: bool = True
    """False if an access log was unreadable."""
    earlier: Counts | None = None
    """The failures before an unfinished deploy that may have caused those in `logged`."""

    @cached_property
    def long_polls(self) -> set[str]:
        return long_polls(self.logged)

    @cached_property
    def requests(self) -> list[Request]:
        return with_long_polls(self.logged, self.long_polls)

    def failures(self, without: Collection[str] = ()) -> Counts:
        """Return the failures to expect of a good release, except at the endpoints `without`.

        If an outage has just begun or ended, only the requests since then count.
        """
        requests = [one for one in self.requests if one.endpoint not in without]
        counts = Counts.of(requests)
        for recent in (ended_within(60, requests, self.at), _latest(requests, ENOUGH_REQUESTS)):
            if is_worse(Counts.of(recent), counts) or is_worse(counts, Counts.of(recent)):
                counts = Counts.of(recent)
        return min(counts, self.earlier or counts, key=lambda one: one.rate)

    def broken_endpoints(self, of_old_pods: Collection[Request]) -> set[str]:
        """Return the endpoints that the old code failed, and was never seen to serve.

        There are none if the baseline cannot show what worked before.
        """
        if self.earlier is not None or not self.is_complete:
            return set()
        old = [*self.requests, *of_old_pods]
        failed = {one.endpoint for one in old if one.outcome == "failed"}
        return failed - {one.endpoint for one in old if one.has_succeeded}

    def has_dried_up(self, requests: Collection[Request], now: datetime, seconds: float) -> bool:
        """Return True if under half of a steady traffic gets a response, for no visible reason.

        A request is logged only when it ends, so either the users have left or they are waiting.
        `requests` cover the last `seconds`.
        """
        answered = [one for one in requests if one.outcome != "failed"]
        spans = {window: min(seconds, window) for window in _WINDOWS}
        return not most_are("failed", requests) and any(
            len(ended_within(span, answered, now)) < self._steady_rate(window) * span / 2
            for window, span in spans.items()
        )

    def _steady_rate(self, window: int) -> float:
        """Return the requests a second, or 0 unless they span most of the window and its end."""
        requests = ended_within(window, self.logged, self.at)
        parts = {(self.at - one.ended).total_seconds() * 15 // window for one in requests}
        return len(requests) / window if len(parts) > 7 and min(parts) < 3 else 0

    def regression(
        self, requests: Collection[Request], without: Collection[str] = ()
    ) -> Outcome | None:
        """Return the outcome that has become more common, except at the endpoints `without`.

        Without old pods to compare with, a scanner looks like a bad release. So slow and refused
        requests count only if they are the majority, at endpoints that used to work.
        """
        requests = [one for one in requests if one.endpoint not in without]
        if _failures_have_risen(requests, self.failures(without)):
            return "failed"
        if self.earlier is not None:  # The baseline may show this very release.
            return _new_majority(requests, [])
        worked = {one.endpoint for one in self.requests if one.outcome == "ok"}
        return _new_majority(
            [one for one in requests if one.endpoint in worked],
            [one for one in self.requests if one.endpoint in worked],
        )


def _or_presumed_good(before: Counts, requests: int) -> Counts:
    """A service that was quiet, or did not exist, is presumed to have worked."""
    is_known = before.affected or before.requests >= ENOUGH_REQUESTS
    return before if is_known else Counts(0, max(requests, ENOUGH_REQUESTS))


def _failures_have_risen(requests: Collection[Request], before: Counts) -> bool:
    if most_are("failed", requests) and before.rate < 0.25:
        return True
    before = _or_presumed_good(before, len(requests))
    if not (users_get_errors(requests) and is_worse(Counts.of(requests), before)):
        return False
    in_order, split = _latest(requests, len(requests)), len(requests) * 2 // 3
    earlier, recent = Counts.of(in_order[:split]), Counts.of(in_order[split:])
    # For example, the database was down for a moment.
    has_recovered = not is_worse(recent, before) and recent.rate <= earlier.rate / 3
    return not has_recovered


def _new_majority(requests: Collection[Request], before: Collection[Request]) -> Outcome | None:
    outcomes: tuple[Outcome, ...] = ("refused", "slow")
    for outcome in outcomes:
        counts = Counts.of(requests, outcome)
        is_majority = counts.rate > 0.5 and most_are(outcome, requests)
        if is_majority and is_worse(
            counts, _or_presumed_good(Counts.of(before, outcome), len(requests))
        ):
            return outcome
    return None


# Against the old pods


@dataclass(frozen=True, kw_only=True)
class Trial:
    """The requests of a canary and of the old pods, in the `seconds` since the canary was ready."""

    baseline: Baseline
    since: datetime
    seconds: float = 0
    new: Sequence[Request] = ()
    old: Sequence[Request] = ()
    share: float
    """The canary's fraction of the pods. It is 1 if no old pod is left."""

    def verdict(self, period: float) -> Regression | Literal["promote", "wait"]:
        """Return why to reject the canary, or what else to do. `period` is in seconds."""
        is_over = self.seconds >= period + OVERTIME_SECONDS and not self._may_hang
        if regression := self._regression(LAST_SIGNIFICANCE if is_over else SIGNIFICANCE):
            return regression
        is_a_fix = is_worse(Counts.of(self.new, "ok"), Counts.of(self.old, "ok")) and is_worse(
            Counts.of(self.old), Counts.of(self.new)
        )
        if is_over or is_a_fix:
            return "promote"
        return "wait" if self._is_suspicious or self._needs_more_time(period) else "promote"

    def _regression(self, significance: float) -> Regression | None:
        is_warm = self.seconds >= WARM_UP_SECONDS
        if self.share == 1:
            found = self.baseline.regression(self.new, self.baseline.broken_endpoints(self.old))
            return None if found == "slow" and not most_are("slow", self._warm(self.new)) else found
        p_values: dict[Regression, float] = {
            "failed": _compare("failed", self.new, self.old, at_least=3),
            "refused": _compare("refused", self.new, self.old, at_least=3),
            "slow": _compare("slow", self._warm(self.new), self._warm(self.old), at_least=3),
            "missing": self._p_of_its_share if is_warm else 1,
        }
        return next((name for name, p in p_values.items() if p < significance), None)

    def _warm(self, requests: Sequence[Request]) -> list[Request]:
        since = self.since + timedelta(seconds=WARM_UP_SECONDS)
        return [one for one in requests if one.at >= since]

    @property
    def _p_of_its_share(self) -> float:
        """Test whether the canary completes far less than its share. A cold pod may lag more."""
        return min(
            self._shortfall(self.new, self.old, 1 / 4),
            self._shortfall(self._warm(self.new), self._warm(self.old), 2 / 3),
        )

    def _shortfall(self, new: Sequence[Request], old: Sequence[Request], tolerated: float) -> float:
        if len(new) * (1 - self.share) >= tolerated * len(old) * self.share or self.share == 1:
            return 1
        return _at_most(len(new), len(new) + len(old), self.share)

    @property
    def _may_hang(self) -> bool:
        now = self.since + timedelta(seconds=self.seconds)
        has_dried_up = self.baseline.has_dried_up([*self.new, *self.old], now, self.seconds)
        return has_dried_up and self.seconds < HANG_SECONDS

    @property
    def _is_suspicious(self) -> bool:
        """True if the canary looks worse, but not yet significantly."""
        old = self.baseline.requests if self.share == 1 else self.old
        is_warm = self.seconds >= 2 * WARM_UP_SECONDS
        p_values = (
            _compare("failed", self.new, old),
            _compare("refused", self.new, old),
            _compare("slow", self._warm(self.new) if is_warm else self.new, old),
            self._shortfall(self.new, self.old, 2 / 3),
        )
        return min(p_values) < SUSPICION or self._may_hang

    def _needs_more_time(self, period: float) -> bool:
        per_second = (len(self.new) + len(self.old)) / max(self.seconds, 1)
        if self.seconds >= period:
            return len(self.new) < 5 and per_second >= 1
        return self.seconds < QUIET_SECONDS or per_second * period >= ENOUGH_REQUESTS


def _compare(
    outcome: Outcome, new: Sequence[Request], old: Sequence[Request], at_least: int = 1
) -> float:
    """Return the p-value for the canary having more of this outcome, or 1 if it is negligible."""
    unrelated = _unrelated(outcome, new, old)
    new, old = ([one for one in side if one.endpoint not in unrelated] for side in (new, old))
    own, other = Counts.of(new, outcome), Counts.of(old, outcome)
    # A fix may turn failures into slow or refused requests, so these must be at the cost of `ok`.
    is_harmful = outcome == "failed" or Counts.of(new, "ok").rate < Counts.of(old, "ok").rate - 0.1
    return p_value(own, other) if is_harmful and own.affected >= at_least else 1


def _unrelated(outcome: Outcome, new: Sequence[Request], old: Sequence[Request]) -> set[str]:
    """Return the endpoints at which this outcome says nothing about the canary.

    These are the endpoints at which the old pods always have it, because a regular client can be in
    step with the round robin. Old pages also request assets that a new build has renamed.
    """
    counts = Counter(one.endpoint for one in old)
    always = counts.keys() - {one.endpoint for one in old if one.outcome != outcome}
    assets = {one.endpoint for one in new if outcome == "refused" and one.path.endswith(_ASSETS)}
    return {endpoint for endpoint in always if counts[endpoint] >= 3} | assets
