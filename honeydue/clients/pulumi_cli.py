"""Checks the CLI that runs this program."""

from __future__ import annotations

from importlib import metadata

import pulumi
from semver import VersionInfo

from honeydue import commands
from honeydue.config import versions


def warn_of_a_newer_cli() -> None:
    """Warn when the CLI's Python launcher may need more than the installed SDK has."""
    newest = max(versions.PULUMI_CLI, metadata.version("pulumi"), key=VersionInfo.parse)
    try:
        pulumi.require_pulumi_version(f"<{VersionInfo.parse(newest).bump_minor()}")
    except Exception as error:  # The SDK raises no class of its own.
        if "does not satisfy" not in str(error):
            return
        pulumi.log.warn(
            f"Your Pulumi CLI is newer than {newest}, so an error may end in a traceback until "
            f"you run: {commands.make('update setup')}"
        )
