"""Each ordinary change fails alone, in the canary and in the worker. Only a sweep runs this.

The gate deploys all of them at once, in test_releases.py.
"""

from __future__ import annotations

import pytest

from tests.e2e.ordinary_changes import CHANGES, assert_no_false_alarm, leaving_no_trace
from tests.e2e.setups import keep_one_node, shorten_waits
from tests.support.actions import DEPLOY, change, output_of
from tests.support.operator import Operator
from tests.support.sampling import only_in_a_sweep


def deployed(operator: Operator) -> None:
    shorten_waits(operator)
    keep_one_node(operator)
    change(operator, {"api": {"replicas": 2}, "admin": {"replicas": 1}})
    operator.up()


pytestmark = [
    pytest.mark.gate,
    pytest.mark.sampled,
    only_in_a_sweep,
    pytest.mark.production(setup=deployed),
]


@pytest.mark.parametrize("name", CHANGES)
@pytest.mark.parametrize(("crashing", "working"), [("api", "worker"), ("worker", "api")])
def test_it_is_rolled_back_without_consent(
    operator: Operator, name: str, crashing: str, working: str
) -> None:
    operator.rehearsal("behave", working, "ok")
    operator.behave(crashing, "crashes")
    with leaving_no_trace(operator):
        CHANGES[name](operator)
        assert_no_false_alarm(output_of(operator, *DEPLOY, "--no-backup", code=3))
