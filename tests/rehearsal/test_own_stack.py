"""Test copying the shipped settings before `ops init`. tests/e2e rehearses such a copy."""

from __future__ import annotations

from pathlib import Path

from rehearsal.home import Home
from rehearsal.own_stack import PLACEHOLDER, Copy


def test_the_copy_has_no_placeholder_and_not_the_real_registry(tmp_path: Path) -> None:
    copy = Copy(Home(tmp_path), "prod", with_images=False)
    for word in (PLACEHOLDER, "treytartt", "DB_SSLMODE"):
        assert word not in str(copy._config)
    assert "APNS_TOPIC" in copy.replaced["Missing variables"]
