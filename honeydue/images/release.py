"""The release: from the commit that `honeydue:release` names to the images that run.

It is one command, keyed by the commit. While the commit is the same, Pulumi has the answer in its
state, and neither the application's checkout nor Docker nor the registry is needed. An image
resource of pulumi-docker would ask the Docker daemon in every preview (docs/decisions.md).
"""

from __future__ import annotations

import json
import os
import shlex
import sys
import time
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import pulumi
import pulumi_command as command

from honeydue.config.hashing import content_hash
from honeydue.images.build import SERVICES, BuildInputs

# Where Pulumi's docker plugin looks for Docker.
SOCKETS: Final = (
    "/var/run/docker.sock",
    "~/.docker/run/docker.sock",
    "~/.docker/desktop/docker.sock",
)


@dataclass(frozen=True, kw_only=True)
class ReleaseArgs:
    inputs: BuildInputs


class Release(pulumi.ComponentResource):
    """All three images are ready before the first Deployment changes."""

    images: Mapping[str, pulumi.Output[str]]
    """Service → `gitea.treytartt.com/admin/honeydue-api@sha256:…`. Without the tag: a commit that
    did not change the image must not restart its pods."""

    def __init__(
        self, name: str, args: ReleaseArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        super().__init__("honeydue:images:Release", name, None, opts)
        inputs = args.inputs
        self._commit, self._began = inputs.release, time.time()
        build = command.local.Command(
            name,
            create=shlex.join(
                [sys.executable, "-m", "honeydue.images.build", *inputs.command_line]
            ),
            environment=pulumi.Output.secret(inputs.environment),
            triggers=[inputs.release, inputs.image_prefix, content_hash(inputs.arguments)],
            opts=pulumi.ResourceOptions(
                parent=self,
                # Only the triggers run it again. A new token, key or path is used by the next run:
                # a change of the triggers replaces the command, with all values.
                ignore_changes=["create", "environment"],
                # Any other change, such as a newer plugin's own, would run with the old token.
                replace_on_changes=["*"],
                # No secret is printed; should one ever be, the state must not hold it in clear.
                additional_secret_outputs=["stderr"],
            ),
        )
        printed: pulumi.Output[dict[str, Any]] = build.stdout.apply(json.loads)
        images: pulumi.Output[dict[str, str]] = printed.apply(self._as_served)
        self.images = {service: images[service] for service in SERVICES}
        self.register_outputs({"images": self.images})

    async def _as_served(self, printed: dict[str, Any]) -> dict[str, str]:
        """After a build, checks that the registry serves the pushed digests. Only then, because
        Pulumi's docker plugin fails without Docker."""
        images: dict[str, str] = printed["images"]
        if printed["built"] > self._began and docker_is_here():
            import pulumi_docker as docker  # noqa: PLC0415 - for builds alone

            for image in images.values():
                name, _, digest = image.partition("@")
                asked = docker.get_registry_image_output(name=f"{name}:{self._commit}")
                served = await asked.sha256_digest.future()
                if served != digest:
                    raise pulumi.RunError(
                        f"{name}:{self._commit} was pushed as {digest}, and the registry now has "
                        f"{served} there: somebody else pushes to it\n  fix: replace the tokens "
                        "that may write to the registry, then run this again"
                    )
        return images


def docker_is_here() -> bool:
    """True when Pulumi's plugin finds Docker. Colima and a remote builder work without that."""
    return "DOCKER_HOST" in os.environ or any(Path(each).expanduser().exists() for each in SOCKETS)
