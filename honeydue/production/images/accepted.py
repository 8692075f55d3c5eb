"""Validates the file of accepted vulnerabilities. trivy ignores a key that it does not know."""

import re
from datetime import date
from pathlib import Path
from typing import Any, Final

import yaml

from honeydue.errors import OpsError

_SECTIONS: Final = ("vulnerabilities", "misconfigurations", "secrets", "licenses")
_KEYS: Final = ("id", "expired_at", "statement", "paths", "purls")


def validate(file: Path) -> None:
    """Raise OpsError if trivy would misread the file, or reject it. A missing file is valid."""
    try:
        content = file.read_bytes() if file.exists() else b""
        _check_document(yaml.load(content, yaml.CSafeLoader) or {})
    except (yaml.YAMLError, ValueError) as error:
        cause = " ".join(str(error).replace('in "<byte string>",', "at").split())
        raise OpsError(f"{file.name} is invalid: {cause}", "correct the file") from None


def _check_document(document: Any) -> None:
    if not isinstance(document, dict):
        raise ValueError("it must begin with `vulnerabilities:`")
    _refuse_unknown_keys("it", document, _SECTIONS)
    entries = document.get("vulnerabilities") or []
    malformed = "each vulnerability must be a list item with an `id:`"
    if not isinstance(entries, list):
        raise ValueError(malformed)
    for entry in entries:
        if not (isinstance(entry, dict) and entry.get("id")):
            raise ValueError(malformed)
        _refuse_unknown_keys(entry["id"], entry, _KEYS)
        expiry = entry.get("expired_at", date.max)
        # In quotes, trivy reads only a date with its time.
        if not (isinstance(expiry, date) or re.match(r"\d{4}-\d\d-\d\dT", str(expiry))):
            form = "a date such as 2027-12-31, without quotes"
            raise ValueError(f"the expired_at of {entry['id']} must be {form}")


def _refuse_unknown_keys(owner: str, mapping: dict[str, Any], known: tuple[str, ...]) -> None:
    for key in mapping:
        if key not in known:
            raise ValueError(f"{owner} has the unknown key {key}. Use {', '.join(known)}")
