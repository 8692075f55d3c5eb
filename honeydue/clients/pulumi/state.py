"""Reads the stack's Pulumi state from within the Pulumi program, with `pulumi stack export`.

The format is documented at https://www.pulumi.com/docs/iac/cli/commands/pulumi_stack_export/.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import ContextVar, copy_context
from typing import Any, Final

import pulumi

from honeydue.errors import OpsError
from honeydue.local import processes

SECRET: Final = {"4dabf18193072939515e22adb298388d": "1b47061264138c4ac30d75fd1eb44270"}
"""The key and value with which Pulumi marks a secret in its state."""
ROOT: Final = "pulumi:pulumi:Stack"
"""The type of the root resource, which holds the stack outputs."""
PASSPHRASE_FILE: Final = "~/.config/honeydue/passphrase"
_BEFORE_VERSION_3: Final = (":NetworkPolicy::policies-allow-dns", ":Stash::releases")
"""The URN suffixes of resources that a successful upgrade to version 3.0.0 deletes."""

Entry = dict[str, Any]
"""A resource in Pulumi's state: `urn`, `type`, `inputs` and `outputs`, with plaintext secrets."""
_exports: Final[dict[str, Future[list[Entry]]]] = {}
"""The running or completed state export of each stack, by stack name."""
_source: Final[ContextVar[Callable[[], dict[str, Any]]]] = ContextVar("source")


@contextmanager
def reading_from(source: Callable[[], dict[str, Any]]) -> Iterator[None]:
    """Make the program call `source` for its initial state, which is in the format of `parse`.

    `ops` runs the program in its own process, so the two can share one export.
    """
    token = _source.set(source)
    try:
        yield
    finally:
        _source.reset(token)


def start_reading() -> None:
    """Start `pulumi stack export` in the background.

    Call this once each time the Pulumi program starts, before the other functions of this module.
    """
    pool = ThreadPoolExecutor(1)
    _exports[pulumi.get_stack()] = pool.submit(copy_context().run, resources_now, _source.get(None))
    pool.shutdown(wait=False)


def resources_now(source: Callable[[], dict[str, Any]] | None = None) -> list[Entry]:
    """Export Pulumi's current state and return its resources. Raises OpsError.

    Resources that were replaced and only await deletion are omitted.
    """
    deployment = source() if source else _export()
    entries = sorted(deployment["resources"], key=lambda entry: entry["urn"])
    return [{"inputs": {}, "outputs": {}, **entry} for entry in entries if not entry.get("delete")]


def _export() -> dict[str, Any]:
    stack = f"{pulumi.get_organization()}/{pulumi.get_project()}/{pulumi.get_stack()}"
    command = ("stack", "export", "--show-secrets", "--non-interactive", "--stack", stack)
    done = processes.run("pulumi", *command)
    if done.returncode and "passphrase" in done.stderr.lower():
        raise OpsError(
            "the Pulumi program cannot decrypt the state with a passphrase that was typed at a "
            "prompt",
            "save the passphrase in a file, then: export "
            f"PULUMI_CONFIG_PASSPHRASE_FILE={PASSPHRASE_FILE}",
        )
    if done.returncode:
        what = f"the Pulumi state could not be read: {done.stderr.strip().removeprefix('error: ')}"
        raise OpsError(what, "rerun the command")
    return parse(done.stdout)


def parse(exported: str) -> dict[str, Any]:
    """Return the `deployment` field of `pulumi stack export --show-secrets`, secrets unwrapped.

    Raises OpsError if the state is too old for this version of the program.
    """
    deployment = {"resources": []} | (json.loads(exported, object_hook=_unwrap)["deployment"] or {})
    if any(entry["urn"].endswith(_BEFORE_VERSION_3) for entry in deployment["resources"]):
        raise OpsError(
            "this stack was last deployed by a version of this program that is older than 3.0.0. "
            "Nothing was changed",
            'upgrade it to 3.0.0 first; see "Upgrading an older stack" in CHANGELOG.md',
        )
    return deployment


def _unwrap(value: dict[str, Any]) -> Any:
    is_secret = SECRET.items() <= value.items()
    return json.loads(value["plaintext"], object_hook=_unwrap) if is_secret else value


def resources() -> list[Entry]:
    """Return the resources in Pulumi's state when this update or preview began. Raises OpsError."""
    return _exports[pulumi.get_stack()].result()


def outputs() -> Mapping[str, Any]:
    """Return the stack outputs stored in Pulumi's state. There are none before the first update."""
    return next(iter(of_type(ROOT)), {})


def of_type(name: str) -> list[Mapping[str, Any]]:
    """Return the outputs of each resource whose type ends with `name`, such as `server:Server`."""
    return [entry["outputs"] for entry in resources() if entry["type"].endswith(name)]


def objects() -> list[Entry]:
    """Return the Kubernetes resources in Pulumi's state."""
    return [entry for entry in resources() if entry["type"].startswith("kubernetes:")]
