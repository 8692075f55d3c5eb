"""Code that was deployed while its service was stopped does not count as having worked."""

from __future__ import annotations

import re
from typing import Any, Final

import pytest

from honeydue.release.report.summary import summarize
from tests.support.fake_night import Night
from tests.support.fake_production import FakeProduction
from tests.support.releases import FIRST, after, edited

GOOD, BAD = "c000001", "c000002"
STOPS: Final = [{"stopped": True}, {"services.api.replicas": 0}]


@pytest.fixture(params=STOPS, ids=["the site", "api"])
def night(
    request: pytest.FixtureRequest, prod: FakeProduction, monkeypatch: pytest.MonkeyPatch
) -> Night:
    """A commit that crashes was deployed while api was stopped. The stack file starts api again."""
    night = Night(prod, monkeypatch)
    stop = {f"honeydue:{path}": value for path, value in request.param.items()}
    start = {path: prod.setting(path) for path in stop}
    prod.edit({"honeydue:release": night.commit()})
    night.pulumi_up()
    prod.edit(stop)
    night.pulumi_up()
    assert night.ops(f"deploy {night.commit(api='crashes')} --yes")[0] == 0
    prod.edit(start)
    return night


def commits_of_api(night: Night) -> set[str]:
    night.cluster.settle()
    return {pod.commit for pod in night.serving("api")}


def test_after_a_failed_start_the_advice_starts_the_code_that_worked(night: Night) -> None:
    assert "ops rollback" not in night.ops("status")[1], "nothing speaks against the new code yet"
    assert night.ops("deploy --settings-only --yes")[0] == 3
    assert night.is_stopped("api")

    (rollback,) = re.findall(r"ops (rollback \d+ --code-only) && pulumi", night.ops("status")[1])
    assert night.ops(f"{rollback} --yes")[0] == 0
    assert "ops rollback" not in night.ops("status")[1]
    night.prod.edit({"honeydue:stopped": None, "honeydue:services.api.replicas": 3})

    assert night.ops("deploy --settings-only --yes")[0] == 0
    assert commits_of_api(night) == {GOOD}


def test_code_only_passes_over_it(night: Night) -> None:
    assert night.ops(f"deploy {night.commit()} --yes")[0] == 0

    code, text = night.ops("rollback --yes")
    assert (code, " --code-only" in text) == (1, True)
    assert f"({GOOD}) with today's settings" in text
    assert night.ops("rollback --code-only --yes")[0] == 0

    assert commits_of_api(night) == {GOOD}


def test_if_it_fails_after_the_start_the_advice_is_the_code_that_worked(night: Night) -> None:
    night.break_code("api", BAD, "works")
    assert night.ops("deploy --settings-only --yes")[0] == 0
    night.break_code("api", BAD, "crashes")
    assert re.search(r"if it began with revision 4 .*ops rollback 1\n", night.ops("status")[1])


def backs_up(before: list[dict[str, Any]], edits: dict[str, Any]) -> bool:
    return "backup" in dict(summarize(after({}, *before).plan(edited(FIRST, edits))))


@pytest.mark.parametrize("stop", STOPS)
def test_its_first_start_takes_a_backup(stop: dict[str, Any]) -> None:
    """api migrates when it starts. The deploy's backup lacks what was done in the maintenance."""
    new = {"release": "bbbbbbb"}
    assert backs_up([stop, stop | new], new)
    assert not backs_up([stop], {}), "the same code starts again"
    assert not backs_up([stop, stop | new], stop | new | {"environment.A": "b"}), "it stays stopped"
    assert not backs_up([stop, stop | new, new], new | {"environment.A": "b"}), "it has started"


def test_the_first_start_of_one_service_does_not_rule_out_the_code_of_the_others() -> None:
    importer = {"services.importer": {"build": {"target": "api"}, "replicas": 0}}
    started = importer | {"services.importer.replicas": 1, "release": "ccccccc"}
    production = after({}, importer, importer | {"release": "bbbbbbb"}, started)
    assert production.plan_rollback(code_only=True).release.commit == "bbbbbbb"
