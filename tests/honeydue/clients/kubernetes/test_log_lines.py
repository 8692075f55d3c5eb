"""Test how pod logs are sanitized before they are printed."""

from __future__ import annotations

import base64
from unittest import mock

import pytest
from lightkube.models.meta_v1 import ObjectMeta
from lightkube.resources.core_v1 import Secret

from honeydue.clients.kubernetes.log_lines import make_cluster_mask, sanitize


@pytest.mark.parametrize(
    "written",
    [
        'Xy&9< "ä/+w',
        r"Xy&9< \"ä/+w",  # Node.js, and Go's %q
        r"Xy&9< \"\u00e4/+w",  # Python's JSON
        r"Xy\u00269\u003c \"ä/+w",  # Go's JSON
        "Xy%269%3C%20%22%C3%A4%2F%2Bw",
        "Xy%269%3C+%22%C3%A4%2F%2Bw",
    ],
)
def test_a_secret_is_masked_as_loggers_escape_it(written: str) -> None:
    data = {"PASSWORD": base64.b64encode('Xy&9< "ä/+w'.encode()).decode()}
    secret = Secret(metadata=ObjectMeta(name="api"), data=data)
    mask = make_cluster_mask(mock.Mock(all=lambda _: [secret]))
    assert mask(f"password={written} failed") == "password=[secret] failed"


def test_a_log_line_contains_no_pulumi_markup() -> None:
    assert sanitize("GET /<{%foo%}>") == "GET /<{ %foo%}>"
