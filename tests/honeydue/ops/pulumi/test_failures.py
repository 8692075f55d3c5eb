"""Pulumi's errors, as version 3.277 prints them."""

from __future__ import annotations

import pytest

from honeydue.advice import format_fix
from honeydue.ops.pulumi.failures import explain


@pytest.mark.parametrize(
    "cause", ["unexpected end of JSON input", "invalid character '\\x00' looking for beginning"]
)
def test_a_local_state_that_a_failed_write_has_cut_off_is_pointed_to_its_copy(cause: str) -> None:
    error = explain(
        "organization/honeydue/prod", f"error: failed to load checkpoint: place 1: {cause}"
    )
    assert "prod.json.bak" in format_fix(error.fix)
