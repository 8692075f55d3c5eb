"""From the commits that the settings name to the images that run.

The application's repository has one command, and so has each row of another repository. While
their commits and builds are the same, Pulumi has the answer in its state, and neither a checkout
nor Docker nor the registry is needed. An image resource of pulumi-docker would ask the Docker
daemon in every preview (docs/decisions.md).
"""

from __future__ import annotations

import json
import os
import posixpath
import shlex
import sys
import time
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

import pulumi
import pulumi_command as command

from honeydue.clients.pulumi_internals import peek
from honeydue.clients.registry import read_only_credentials
from honeydue.config import preset
from honeydue.config.hashing import content_hash
from honeydue.config.images import Digests
from honeydue.config.services import Build
from honeydue.config.settings import Settings
from honeydue.images import build

# Where Pulumi's docker plugin looks for Docker.
SOCKETS: Final = (
    "/var/run/docker.sock",
    "~/.docker/run/docker.sock",
    "~/.docker/desktop/docker.sock",
)


class Images(pulumi.ComponentResource):
    """Every image is ready before the first Deployment changes. `known` ones are not built."""

    images: dict[str, pulumi.Output[str]]
    """Built row → `gitea.treytartt.com/admin/honeydue-web@sha256:…`. Without the tag: a commit that
    did not change the image must not restart its pods."""
    digests: dict[str, pulumi.Output[str]]
    """The same, as honeydue:images has them."""

    def __init__(
        self,
        name: str,
        settings: Settings,
        known: Digests,
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        super().__init__("honeydue:images:Release", name, None, opts)
        self._began = time.time()
        self.images = {}
        for suffix, builds in by_command(settings).items():
            run = command.local.Command(
                name + suffix,
                create=_command_line(settings, builds, known),
                environment=pulumi.Output.secret(credentials(settings, builds)),
                triggers=_triggers(settings, builds),
                opts=pulumi.ResourceOptions(
                    parent=self,
                    # Only the triggers run it again. A new token, key or path is used by the next
                    # run: a change of the triggers replaces the command, with all values.
                    ignore_changes=["create", "environment"],
                    # Any other change, such as a newer plugin's, would run with the old token.
                    replace_on_changes=["*"],
                    # No secret is printed; should one ever be, the state must not hold it in clear.
                    additional_secret_outputs=["stderr"],
                ),
            )
            printed: pulumi.Output[dict[str, Any]] = run.stdout.apply(json.loads)
            images: pulumi.Output[dict[str, str]] = printed.apply(partial(self._as_served, builds))
            self.images |= {row: images[row] for row in builds}
        self.digests = {
            source.key(row): self.images[row].apply(lambda image: image.partition("@")[2])
            for row, source in settings.builds.items()
        }
        self.register_outputs({"images": self.images})

    async def _as_served(
        self, builds: Mapping[str, Build], printed: dict[str, Any]
    ) -> dict[str, str]:
        """After a build, checks that the registry serves the pushed digests. Only then, because
        Pulumi's docker plugin fails without Docker."""
        images: dict[str, str] = printed["images"]
        for warning in printed["warnings"] if printed["built"] > self._began else ():
            pulumi.log.warn(warning)
        if printed["built"] > self._began and docker_is_here():
            import pulumi_docker as docker  # noqa: PLC0415 - for builds alone

            for row in printed["pushed"]:
                name, _, digest = images[row].partition("@")
                tag = f"{name}:{builds[row].commit}"
                served = await peek(docker.get_registry_image_output(name=tag).sha256_digest)
                if served != digest:
                    raise pulumi.RunError(
                        f"{tag} was pushed as {digest}, and the registry now has "
                        f"{served} there: somebody else pushes to it\n  fix: replace the tokens "
                        "that may write to the registry, then run this again"
                    )
        return images


def by_command(settings: Settings) -> dict[str, dict[str, Build]]:
    """The end of a command's name → the rows that it builds."""
    commands: dict[str, dict[str, Build]] = {}
    for row, source in settings.builds.items():
        suffix = f"-{row}" if settings.services[row].repository else ""
        commands.setdefault(suffix, {})[row] = source
    return commands


def request(settings: Settings, builds: Mapping[str, Build], known: Digests) -> build.BuildRequest:
    """`builds`: those of one command."""
    first, source = next(iter(builds.items()))
    own = f"services.{first}.build" if settings.services[first].repository else "app"
    with_hosts = {service.image_service for service in settings.services.values() if service.hosts}
    return build.BuildRequest(
        commit=str(source.commit),
        prefix=settings.image_prefix,
        checkout=str(source.path),
        setting=f"honeydue:{own}.path",
        images=[
            build.Image(
                service=row,
                target=source.target,
                context=source.context,
                dockerfile=posixpath.normpath(f"{source.context}/{source.dockerfile}"),
                arguments=source.args,
                shared=sorted(source.args.keys() - _own_arguments(settings, row)),
                secrets=source.secrets,
                has_pages=_has_pages(settings, row, serves_browsers=row in with_hosts),
                serves_browsers=row in with_hosts,
                digest=known.get(source.key(row), ""),
            )
            for row, source in builds.items()
        ],
    )


def _own_arguments(settings: Settings, row: str) -> set[str]:
    written = settings.services[row].build
    return {*written.args} if written else set()


def _has_pages(settings: Settings, row: str, *, serves_browsers: bool) -> bool:
    service = settings.services[row]
    return preset.has_pages(service) if service.stage else serves_browsers


def credentials(settings: Settings, builds: Mapping[str, Build]) -> dict[str, str]:
    """The environment of a build."""
    reader = read_only_credentials(settings)
    assert reader  # a table that builds has both
    assert settings.registry
    writer = replace(reader, token=settings.registry.token.get_secret_value())
    values = settings.secret_values
    secrets = {name: values[name] for source in builds.values() for name in source.secrets}
    return build.credentials(reader=reader, writer=writer, secrets=secrets)


def _command_line(settings: Settings, builds: Mapping[str, Build], known: Digests) -> str:
    wanted = request(settings, builds, known).as_json()
    return shlex.join([sys.executable, "-m", build.__name__, wanted])


def _triggers(settings: Settings, builds: Mapping[str, Build]) -> list[str]:
    fingerprints = {row: source.fingerprint(row) for row, source in builds.items()}
    everything = content_hash(fingerprints)
    shared = {*fingerprints.values()}
    # Existing states have this trigger for honeyDue's rows. Another one would run the build.
    if builds.keys() == {*preset.TARGETS} and len(shared) == 1:
        (everything,) = shared
    return [str(next(iter(builds.values())).commit), settings.image_prefix, everything]


def docker_is_here() -> bool:
    """True when Pulumi's plugin finds Docker. Colima and a remote builder work without that."""
    return "DOCKER_HOST" in os.environ or any(
        Path(socket).expanduser().exists() for socket in SOCKETS
    )
