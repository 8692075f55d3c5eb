"""Keeps the history in Pulumi's state, as three Stash resources.

    attempt          is written before the first change
    infrastructure   is written when the vendors have it
    releases         is written after the last check

They are no stack outputs, which Pulumi also writes in a failed or targeted run, and prints in full
after each `up`.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from typing import Any, Final

import pulumi

from honeydue.release.history import History, Record

STASH: Final = "pulumi:index:Stash"


def read_history(resources: Iterable[Mapping[str, Any]]) -> History:
    """`resources`: entries of the state, with their secrets in clear."""
    stashes = {
        entry["urn"].rpartition("::")[2]: entry["outputs"]["input"]
        for entry in resources
        if entry["type"] == STASH
    }
    fields = dict(stashes.get("releases", {}))
    fields["records"] = [_read_record(record) for record in fields.get("records", ())]
    if "unverified" in fields:
        fields["unverified"] = _read_record(fields["unverified"])
    fields["attempt"] = stashes.get("attempt", {})
    fields["infrastructure"] = json.loads(stashes.get("infrastructure", "{}"))
    return History.model_validate(fields)


def _read_record(stored: Mapping[str, Any]) -> dict[str, Any]:
    return {**stored, "release": json.loads(stored["release"])}


def releases_input(history: History) -> dict[str, Any]:
    """Return the input of the Stash `releases`. Only what an audit needs is in clear."""
    plain = {"failing_urls", "completed_attempt", "rollouts"}
    fields = history.model_dump(by_alias=True, include=plain)
    fields["records"] = [_record_input(record) for record in history.records]
    if history.unverified:
        fields["unverified"] = _record_input(history.unverified)
    return fields


def _record_input(record: Record) -> dict[str, Any]:
    return {
        **record.model_dump(by_alias=True, exclude={"release"}, exclude_none=True),
        "commits": record.release.commits,
        "images": record.release.images,
        "release": as_secret(record.release.model_dump(by_alias=True)),
    }


def as_secret(value: Mapping[str, Any]) -> pulumi.Output[str]:
    """Encode it as JSON text, because Pulumi drops nulls and turns whole numbers into floats."""
    return pulumi.Output.secret(json.dumps(value, sort_keys=True))
