"""Which edits wait when one repository is released by itself."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

from ops.pulumi.history import ERRORS, PastRelease, good_before
from ops.pulumi.scope import Scope


def settings(release: str, path: str = "../web", replicas: int = 3) -> dict[str, Any]:
    web = {"build": {"path": path, "commit": "9f3c2ab"}}
    api = {"build": {"target": "api"}, "replicas": replicas}
    return {"honeydue:release": release, "honeydue:services": {"api": api, "web": web}}


def postponed(wanted: dict[str, Any], last: str) -> Any:
    scope = Scope.of_row("web", [wanted])
    return scope.without_other_edits(wanted, settings("aaaaaaa"), settings(last))


def test_an_edit_of_another_row_waits_and_a_new_path_of_its_own_does_not() -> None:
    edited = settings("aaaaaaa", path="../front", replicas=4)
    assert postponed(edited, "aaaaaaa") == {"honeydue:services.api.replicas": 3}


def test_a_new_build_secret_is_released_with_its_row() -> None:
    edited = settings("aaaaaaa") | {"honeydue:secrets": {"NPM_TOKEN": "new", "OTHER": "new"}}
    edited["honeydue:services"]["web"]["build"]["secrets"] = ["NPM_TOKEN"]
    assert postponed(edited, "aaaaaaa") == {"honeydue:secrets.OTHER": None}


def test_the_application_stays_as_a_failed_release_has_left_it() -> None:
    assert postponed(settings("bbbbbbb"), "bbbbbbb") == {}, "it runs, by --no-rollback"
    assert postponed(settings("aaaaaaa"), "bbbbbbb") == {}, "its build has failed"


def test_a_failing_row_spoils_only_the_releases_that_would_bring_it_back() -> None:
    def past(release: str, path: str, result: str) -> PastRelease:
        config = settings(release, path)
        return PastRelease(release, datetime.now(UTC), result, "", config, failing_rows=["web"])

    history = [past("ccccccc", "../broken", ERRORS), past("aaaaaaa", "../web", "succeeded")]
    assert good_before(history, settings("ddddddd", "../broken")) == history[0]
    assert good_before(history, settings("ddddddd", "../mended")) == history[1]
