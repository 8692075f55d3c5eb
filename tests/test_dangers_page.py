"""Ties each kind of danger to its entries in docs/dangerous-changes.md.

An entry is a row of a table. Its first cell quotes the message, with "…" for whatever varies.
"""

from __future__ import annotations

import re
from typing import Final

import pytest

from honeydue.release.planning.dangers import DangerKind
from rehearsal.home import REPOSITORY
from tests.support.texts import messages

ENTRIES: Final = {
    DangerKind.STALE_STATE: ["Pulumi's state is stale"],
    DangerKind.STALE_FILE: ["… will be reverted, although … has applied a change"],
    DangerKind.ROLLED_BACK_COMMIT: ["… was rolled back, and will be deployed again"],
    DangerKind.OLDER_COMMIT: [
        "…, because … may lack these commits",
        "… Git cannot compare them in …",
        "…, because … is older",
    ],
    DangerKind.OLDER_PROGRAM: ["version … will replace the newer …"],
    DangerKind.NEWER_CODE: ["… will run code that … did not have"],
    DangerKind.ENDED_SWITCH: ["the site will stay down until you deploy a commit"],
    DangerKind.FAILED_UPDATE: ["… will get the update of the program with which … failed"],
    DangerKind.MANUAL_CHANGE: ["a manual change to … will be reverted"],
    DangerKind.LOST_MANUAL_CHANGE: ["the manual change to … will not be kept"],
    DangerKind.UNFINISHED_DEPLOY: ["… will lose the pods of the unfinished …"],
    DangerKind.UNFINISHED_REBUILD: [
        "the settings of an unfinished `ops rebuild --from-file` will be reverted"
    ],
    DangerKind.RESUMED_SERVICE: ["… will be started again", "… will be scheduled again"],
    DangerKind.STOPPED_SERVICE: ["… will be stopped"],
    DangerKind.EARLIER_SECRET: ["… will return to an earlier value"],
    DangerKind.DISCARDED_SECRET: ["the stack file will lose its new value of …"],
    DangerKind.OTHER_DATABASE: [
        "the database will change from …",
        "a database switch is unfinished, and the old cluster's code may not suit the data",
    ],
    DangerKind.SPLIT_DATABASE: ["only one of the two database hosts will change"],
    DangerKind.SHARED_DATABASE: ["this deploy may migrate the database"],
    DangerKind.LOST_PROTECTION: ["… will lose …", "the allow list of … will admit … again"],
    DangerKind.REMOVED_HOST: ["host … will be removed"],
    DangerKind.REMOVED_SAFEGUARD: [
        "the … will be removed",
        "the database of … will no longer be backed up",
    ],
    DangerKind.BACKUP_PASSWORD: ["the backups' password will change, but their bucket will not"],
    DangerKind.DELETED_RESOURCE: [
        "… will be deleted or replaced",
        "the server … will be deleted, because it is not in …",
        "your own … will be deleted",
    ],
    DangerKind.SECOND_CLUSTER: ["this cluster was not found at Hetzner"],
    DangerKind.ERASED_CLUSTER: ["this cluster is serving users, and … will be erased"],
    DangerKind.SOLD_OUT: ["… is listed as unavailable for …"],
    DangerKind.SHARED_ZONE: [
        "the zone setting … will change from …",
        "the zone's settings may change for other hosts too",
        "the stack's SSL mode may not fit the zone's",
    ],
    DangerKind.LEFT_BEHIND: [
        "… is missing in the new cluster",
        "… will stay stopped, because the stack file stops it",
        "… does not have the old SECRET_KEY",
        "… has another value in the new cluster",
        "… does not have … in the new cluster",
        "the new cluster does not route …",
        "… would be open without a password",
    ],
    DangerKind.OTHER_CODE: [
        "… in the old cluster, but commit … in the new one",
        "the clusters' code was not compared",
    ],
    DangerKind.SMALLER_REDIS: ["Redis will shrink from …", "Redis will be deleted with its data"],
}
WORDED_ELSEWHERE: Final = {
    DangerKind.SMALLER_REDIS: ["release/planning/diff.py"],
    DangerKind.SOLD_OUT: ["production/hetzner/stock.py"],
    DangerKind.SHARED_ZONE: ["release/planning/zone.py", "release/planning/procedures/move.py"],
}
"""The files that write a danger's text without naming its kind."""
PACKAGE: Final = REPOSITORY / "honeydue"


def quoted_on_the_page() -> set[str]:
    page = (REPOSITORY / "docs/dangerous-changes.md").read_text()
    return set(re.findall(r"(?m)^\| (.+?) \|", page)) - {"The message says"}


def messages_about(kind: DangerKind) -> list[str]:
    """Return the strings of every file that creates or words a danger of this kind."""
    files = [file for file in PACKAGE.rglob("*.py") if str(kind) in file.read_text()]
    files += [PACKAGE / name for name in WORDED_ELSEWHERE.get(kind, ())]
    return [message for file in files for message in messages(file)]


@pytest.mark.parametrize("kind", DangerKind, ids=lambda kind: kind.name)
def test_each_kind_of_danger_has_an_entry_that_quotes_its_message(kind: DangerKind) -> None:
    assert ENTRIES.get(kind), "add an entry to the page, and list it in ENTRIES"
    printed = messages_about(kind)
    for entry in ENTRIES[kind]:
        assert entry in quoted_on_the_page()
        pattern = ".*".join(map(re.escape, entry.split("…")))
        assert any(re.search(pattern, message) for message in printed), entry


def test_each_entry_belongs_to_a_kind_of_danger() -> None:
    assert quoted_on_the_page() == {entry for entries in ENTRIES.values() for entry in entries}
