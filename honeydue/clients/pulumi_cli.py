"""Checks the version of the Pulumi CLI that runs this program."""

from __future__ import annotations

from importlib import metadata

import pulumi
from semver import VersionInfo

from honeydue import commands
from honeydue.config import versions


def warn_of_a_newer_cli() -> None:
    """Warn if the CLI is so new that its Python launcher may not work with the installed SDK."""
    newest = max(versions.PULUMI_CLI, metadata.version("pulumi"), key=VersionInfo.parse)
    try:
        pulumi.require_pulumi_version(f"<{VersionInfo.parse(newest).bump_minor()}")
    except Exception as error:  # The SDK raises a plain Exception.
        if "does not satisfy" not in str(error):
            return
        pulumi.log.warn(
            f"Your Pulumi CLI is newer than {newest}, which this project uses, so errors may "
            f"include a traceback. To update the project: {commands.make('update setup')}"
        )
