"""Test the settings that only the operator's own resources read, such as `mail:server`."""

from __future__ import annotations

import pytest

from tests.support import sample


@pytest.mark.parametrize("key", ["mail:server", "aws:region", "honeydue-mail:server"])
def test_they_are_accepted_and_not_stored(key: str) -> None:
    assert sample.settings(sample.config(key, "value")).config == sample.settings().config


@pytest.mark.parametrize(
    "key",
    [
        "server",
        "honeydew:stopped",
        "honeyDue:stopped",
        "secrets:KEY",
        "hcloud:token",
        "docker:host",
    ],
)
def test_a_misplaced_setting_is_still_refused(key: str) -> None:
    (problem,) = sample.problems(sample.config(key, "value"))
    assert key in problem.setting
