"""Builds entries of Pulumi's state, and fakes its export."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

import pytest

from honeydue.clients.pulumi import state


def entry(type_: str, name: str, /, **outputs: Any) -> state.Entry:
    """Return a resource in Pulumi's state whose inputs equal its outputs."""
    urn = f"urn:pulumi:prod::honeydue::{state.ROOT}${type_}::{name}"
    return {"urn": urn, "type": type_, "id": name, "inputs": outputs, "outputs": outputs}


def serve_export(monkeypatch: pytest.MonkeyPatch, folder: Path, deployment: object) -> None:
    """Fake `pulumi stack export`, with which a targeted run sees whether it changed the cluster."""
    (folder / "pulumi.json").write_text(json.dumps({"deployment": deployment}, default=list))
    (folder / "pulumi").write_text('#!/bin/sh\ncat "$0.json"\n')
    (folder / "pulumi").chmod(0o755)
    monkeypatch.setenv("PATH", str(folder), prepend=os.pathsep)
