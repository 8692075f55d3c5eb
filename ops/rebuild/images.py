"""Finds the images for a rebuild in the registry, and builds the missing ones."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import chdir
from dataclasses import replace

from honeydue import suggest
from honeydue.clients import registry
from honeydue.config import versions
from honeydue.config.images import Digests
from honeydue.config.services import prebuilt_images
from honeydue.config.settings import Settings
from honeydue.errors import OpsError, UnreachableError
from honeydue.images import build
from honeydue.images.images import build_groups, credentials, request
from honeydue.local import processes
from honeydue.local.tools import install
from honeydue.local.waiting import waiting_for
from ops.pulumi.engine import variables
from ops.pulumi.settings import READING_TOKEN, WRITING_TOKEN
from ops.rebuild.plan import Rebuild
from ops.terminal import say


def check(rebuild: Rebuild) -> Iterator[OpsError]:
    """Find each image in the registry, and check that the missing ones can be built."""
    settings = rebuild.settings
    known = rebuild.history.known_digests(settings) if rebuild.uses_the_file else settings.images
    keys = {source.key(name) for name, source in settings.builds.items()}
    rebuild.digests = {key: known[key] for key in keys & known.keys()}
    if not (reader := registry.read_only_credentials(settings)):
        return
    try:
        _look_up(rebuild, reader)
    except registry.CredentialsError:
        fix = suggest.pulumi(f"config set --secret --path '{READING_TOKEN}'")
        yield OpsError(f"{reader.server} rejects the pull token", fix)
    except registry.RegistryError as error:
        fix = "wait, or switch registries: docs/book/08-registry-and-images.md#the-registry-is-lost"
        yield UnreachableError(f"{reader.server} is unreachable: {error}", fix)
    if rebuild.to_build:
        yield from _check_checkouts(rebuild)
        yield from _check_builder(rebuild, reader)


def unavailable_prebuilt(settings: Settings) -> dict[str, str]:
    """Return each third-party image that cannot be pulled, with the reason."""
    needed = prebuilt_images(settings.services)
    if any(service.calls for service in settings.services.values()):
        needed.append(versions.REDIS_IMAGE)  # Also used by the init container that waits for calls.
    if settings.alerts:
        needed.append(versions.PYTHON_IMAGE)
    if settings.database and settings.database.backups:
        needed += versions.DATABASE_IMAGES.values()
    own = registry.read_only_credentials(settings)
    with waiting_for("the image registries"), ThreadPoolExecutor(len(needed) or 1) as pool:
        failures = pool.map(lambda image: registry.pull_failure(image, own), needed)
        return {image: why for image, why in zip(needed, failures, strict=True) if why}


def _look_up(rebuild: Rebuild, reader: registry.Credentials) -> None:
    """Set `rebuild.digests` to the digests of the needed images that the registry has.

    Digests normally come from Pulumi's state or the stack file. If the state is lost, an image with
    no known digest is looked up by its commit tag. The --build and --new-keys options disable this
    lookup, because anyone who can push to the registry could have moved the tag to another image.
    """
    options = rebuild.options
    uses_tags = not (rebuild.history.current or options.build or options.new_keys)
    for name, source in rebuild.settings.builds.items():
        key, repository = source.key(name), f"{rebuild.settings.image_prefix}-{name}"
        if key in rebuild.digests and not reader.has(f"{repository}@{rebuild.digests[key]}"):
            del rebuild.digests[key]
        is_needed = uses_tags and key not in rebuild.digests
        if is_needed and (digest := reader.digest_of(repository, str(source.commit))):
            rebuild.digests[key] = digest
            rebuild.tagged = [*rebuild.tagged, name]


def _check_checkouts(rebuild: Rebuild) -> Iterator[OpsError]:
    for builds in build_groups(rebuild.settings).values():
        wanted = request(rebuild.settings, builds, rebuild.digests)
        git = ("git", "-C", str(rebuild.stack.folder / wanted.checkout))
        if builds.keys() & rebuild.to_build and _fails(*git, "cat-file", "-e", wanted.commit):
            yield OpsError(
                f"commit {wanted.commit} must be built, but is not in the checkout "
                f"{wanted.checkout}",
                "fetch or clone it there, or use another checkout: "
                + suggest.pulumi(f"config set --path {wanted.setting} FOLDER"),
            )


def _check_builder(rebuild: Rebuild, reader: registry.Credentials) -> Iterator[OpsError]:
    need = f"{', '.join(rebuild.to_build)} must be built"
    if not shutil.which("docker"):
        yield OpsError(f"{need}, but Docker is not installed", install("docker"))
    elif "BUILDX_BUILDER" not in os.environ and _fails("docker", "info"):
        yield OpsError(f"{need}, but Docker is not running", "start Docker")
    settings = rebuild.settings
    assert settings.registry
    writer = replace(reader, token=settings.registry.token.get_secret_value())
    repository = f"{settings.image_prefix}-{rebuild.to_build[0]}".partition("/")[2]
    if registry.may(writer, repository, "write") is False:
        fix = suggest.pulumi(f"config set --secret --path {WRITING_TOKEN}")
        yield OpsError(f"{need}, but {reader.server} rejects the push token", fix)


def _fails(*command: str) -> bool:
    return bool(processes.run(*command).returncode)


def build_missing(rebuild: Rebuild) -> Digests:
    """Build and push the images that the registry lacks, and return every image's digest.

    Raises OpsError if a build fails.
    """
    settings = rebuild.settings
    digests = dict(rebuild.digests)
    for builds in build_groups(settings).values() if rebuild.to_build else ():
        try:
            with variables(**credentials(settings, builds)), chdir(rebuild.stack.folder):
                result = build.main(request(settings, builds, digests))
        except build.BuildError as error:
            raise OpsError(f"an image build failed, so no server was changed:\n{error}") from None
        for warning in result.get("warnings", ()):
            say(f"warning: {warning}", "yellow")
        images = result["images"]
        digests |= {builds[name].key(name): images[name].partition("@")[2] for name in builds}
    return digests
