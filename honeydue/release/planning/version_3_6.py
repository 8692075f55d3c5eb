"""What planning must know about the releases of version 3.6, for the upgrade from it."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import Any, Final

from honeydue import suggest
from honeydue.config import changes, stacks
from honeydue.config.changes import Config
from honeydue.config.loading import messages, preset, removed
from honeydue.config.loading.parsing import read_services, unknown_settings
from honeydue.config.models.base import Place, as_text, names_in
from honeydue.config.models.images import Digests
from honeydue.config.models.settings import Settings
from honeydue.config.release_settings import infrastructure_of
from honeydue.release.history.history import History
from honeydue.release.planning.advice import Step

COMMIT: Final = "7deb1aa6"


def is_still_deployed(history: History) -> bool:
    """Return True if the deployed release has a setting that version 4 has removed."""
    release = history.deployed_release
    unknown = unknown_settings(release.settings) if release else []
    return any(map(removed.was_in_3_6, unknown))


def choices(command: str) -> list[Step]:
    """Return the ways forward while a release of 3.6 keeps this `ops` command from working."""
    shell = suggest.Shell.current()
    stack = shell.stack or suggest.full_name(stacks.PRODUCTION)
    # A sibling directory keeps a relative `app.path` valid.
    old = shlex.quote(str(Path(shell.directory, "../honeydue-3.6")))
    file = shlex.quote(str(Path(shell.directory, f"Pulumi.{stacks.short_name(stack)}.yaml")))
    check_out = f"test -d {old} || " + suggest.git(f"worktree add {old} {COMMIT}")
    return [
        Step("to finish the upgrade to version 4", suggest.ops("deploy --settings-only")),
        Step(
            f"to use a checkout of 3.6.0 ({COMMIT})",
            f"{check_out} && cp {file} {old} && make -C {old} setup"
            f" && PULUMI_STACK={stack} {old}/.venv/bin/ops {command}",
        ),
    ]


def lost_additions(history: History, settings: Settings) -> preset.Additions:
    """Return what the preset gave the deployed pods, and these settings do not state."""
    stack, old = settings.stack, _deployed_config(history)
    added = preset.additions(stack, old, read_services(stack, old))
    return {place: text for place, text in added.items() if not _has(settings.config, place, text)}


def _has(config: Config, place: Place, text: str) -> bool:
    stated = changes.value(config, messages.key(names_in(place)))
    return text in map(as_text, stated if isinstance(stated, list) else [stated])


def running_digests(history: History, settings: Settings) -> Digests:
    """Return the deployed images under their new build keys, so that the upgrade builds none.

    The old keys include arguments that version 3.6 passed to every build.
    """
    release = history.deployed_release
    if not (release and is_still_deployed(history)):
        return {}
    stack, old = settings.stack, _deployed_config(history)
    shared = preset.build_arguments(stack, old, read_services(stack, old))
    digests = {}
    for name, build in settings.builds.items():
        old_key = build.model_copy(update={"args": shared | build.args}).key(name)
        if old_key in release.digests:
            digests[build.key(name)] = release.digests[old_key]
    return digests


def _deployed_config(history: History) -> Config:
    """Return `history.config` with the settings that version 4 has removed."""
    stored = history.deployed_release.settings if history.deployed_release else {}
    return changes.applied(history.config, changes.difference({}, infrastructure_of(stored)))


def with_own_sources(services: Config) -> dict[str, Any]:
    """Return stored services, with `extends` replaced by the build or image that it stood for."""
    resolved = {}
    for name, service in services.items():
        base = services.get(service.get("extends"), {})
        resolved[name] = {key: base[key] for key in ("build", "image") if key in base} | service
    return resolved
