"""A database switch loses no migration."""

from dataclasses import replace

import pytest

from honeydue.advice import format_fix
from honeydue.config.operation import Deploy, Rebuild
from honeydue.errors import OpsError
from honeydue.release.history.switch import Progress, Switch
from tests.support.releases import FIRST, Production, after, edited

NEWER = edited(FIRST, {"release": "bbbbbbb"})
FORCED_TO_END = Switch(
    restored="old", revision=1, progress=Progress.DATA_REPLACED, awaits_a_deploy=True
)


def with_switch(production: Production, switch: Switch) -> Production:
    return replace(production, history=production.history.model_copy(update={"switch": switch}))


def test_the_deploy_that_ends_a_switch_migrates_the_restored_data() -> None:
    """The data is that of revision 1, so revision 2's migration has not run on it."""
    production = with_switch(after({}, {"release": "bbbbbbb"}), FORCED_TO_END)
    plan = production.plan_for(Deploy(allows_danger=True), NEWER)
    assert [job.service_name for job in plan.migrations] == ["api"]
    assert not production.plan_for(Deploy(allows_danger=True), FIRST).migrations


def test_a_rebuild_from_the_file_is_refused_only_if_a_migration_is_due() -> None:
    production = with_switch(after({}), Switch(restored="old", revision=1))
    with pytest.raises(OpsError, match="migration") as error:
        production.plan_for(Rebuild(from_file=True), NEWER)
    assert format_fix(error.value.fix).endswith("ops rebuild")

    assert production.plan_for(Rebuild(), NEWER).release.commit == "aaaaaaa"
    assert not production.plan_for(Rebuild(from_file=True), FIRST).migrations
