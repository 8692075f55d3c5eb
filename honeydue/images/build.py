"""Finds a commit's images in the registry, and builds, pushes and scans the missing ones.

    python -m honeydue.images.build '{"commit": "237c6b8", "images": [{"service": …, …}], …}'

honeydue/images/images.py runs this module with a `BuildRequest` as JSON. Any image without a known
digest is built. Tags are never trusted, because anyone with write access to the registry could push
an image under the next commit's tag.
"""

from __future__ import annotations

import fcntl
import json
import os
import re
import signal
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from honeydue import suggest
from honeydue.clients.registry import (
    Credentials,
    CredentialsError,
    InsecureLoginError,
    RegistryError,
)
from honeydue.config.models.base import INHERITED
from honeydue.config.timeouts import OPTIONAL_SECONDS
from honeydue.images.buildx import build, check_dockerfiles, choose_builder
from honeydue.images.exporting import export, left_out
from honeydue.images.request import READER, BuildRequest, Image
from honeydue.images.scanning import scan
from honeydue.images.tools import BuildError
from honeydue.local.git import fetch_command
from honeydue.local.threads import map_concurrently
from honeydue.local.waiting import waiting_for

PROGRESS: Final = "build: "  # the prefix of the lines that `ops` shows while the build runs

# Known failures: the tool, a pattern for its lowercased error, the cause, and the fix. The first
# match wins. Placeholders are the fields of BuildRequest, and `config_set`.
CAUSES: Final = (
    (
        "git",
        "not a valid object name|not a tree object",
        "the checkout {checkout} does not have the commit {commit}",
        "{fetch}",
    ),
    (
        "git",
        "not a git repository|cannot change to",
        "{setting} points to {checkout}, which is not a git checkout",
        "clone the repository there, or: {config_set} --path {setting} FOLDER",
    ),
    (
        "docker",
        "connect to the docker ",  # followed by "daemon", or "API" in newer versions
        "Docker is not running, and a new release has to be built",
        "start Docker, or use your own builder: export BUILDX_BUILDER=<name>",
    ),
    (
        "docker",
        "target stage",
        "the Dockerfile in {checkout} is missing the stage specified in a service's build.target",
        "correct build.target; or add `FROM … AS <target>`, commit, and deploy that commit",
    ),
    (
        "docker",
        r"docker\.io.*(unauthorized|incorrect username)",
        "Docker Hub rejects your credentials, and the build needs an image from there",
        "docker login",
    ),
    (
        "docker",
        # The error of a pull has the image's name after "failed to solve".
        "(failed to push|failed to solve: failed to (fetch|authorize)).*(unauthorized|denied)",
        "the registry rejects honeydue:registry.token",
        "create a token with push access, then: {config_set} --secret --path "
        "honeydue:registry.token; `docker buildx version` must be 0.26 or newer to use it",
    ),
)


def main(request: BuildRequest) -> dict[str, Any]:
    """Build the images that are not in the registry. Raises BuildError.

    In the result, `images` maps each service to `<prefix>-<service>@sha256:…`, `pushed` lists the
    services that were built, and `built` is the Unix time of the build, or 0. After a build,
    `warnings` lists the non-blocking scan findings.
    """
    names = request.references
    known = [names[image.service] for image in request.images if image.digest]
    available = in_registry(known)
    missing = [image for image in request.images if names[image.service] not in available]
    if not missing:
        return nothing_built(request)
    if not request.may_build:
        raise BuildError(
            f"the image of {missing[0].service} is missing from the registry, "
            "and a rollback does not build images",
            suggest.ops(f"deploy {request.commit}"),
        )
    if request.commit == INHERITED:
        raise BuildError(
            f"{missing[0].service} must be rebuilt: its image is missing from the registry, or its "
            "build settings have changed. But that image came from the old cluster, and the "
            "commit it was built from is unknown",
            f"deploy a commit: {suggest.ops('deploy')}",
        )
    with explained(request):
        services = ", ".join(image.service for image in missing)
        warnings = left_out(request.checkout)
        print(f"building {services} of {request.commit}", *warnings, sep="\n", file=sys.stderr)
        with build_lock():
            pushed = build_all(request, missing)
            findings = []
            for reference in pushed.values():  # serially: trivy locks its cache (docs/decisions.md)
                if finding := scan(reference, must_pass=request.must_pass_scan):
                    findings.append(finding)
    return {
        "images": names | pushed,
        "pushed": list(pushed),
        "built": time.time(),
        "warnings": findings,
    }


def nothing_built(request: BuildRequest) -> dict[str, Any]:
    """Return the result of `main` for a request whose images all exist."""
    return {"images": request.references, "pushed": [], "built": 0}


@contextmanager
def explained(request: BuildRequest) -> Iterator[None]:
    """Add a cause and a fix to a BuildError that matches a known git or Docker failure (CAUSES)."""
    try:
        yield
    except BuildError as failed:
        for tool, pattern, *texts in CAUSES:
            if tool == failed.tool and re.search(pattern, failed.last_error.lower()):
                values = {**vars(request), "config_set": suggest.pulumi("config set")}
                values["fetch"] = fetch_command(request.checkout)
                cause, fix = (text.format_map(values) for text in texts)
                raise BuildError(cause, fix, failed.output) from None
        raise


@contextmanager
def build_lock() -> Iterator[None]:
    """Hold this machine's build lock. A killed `pulumi up` may have left a build running."""
    with Path(tempfile.gettempdir(), f"honeydue-build-{os.getuid()}.lock").open("a") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            waiting = f"waiting for another build on this machine. To find it: lsof {lock.name}"
            print(PROGRESS + waiting, file=sys.stderr, flush=True)
            fcntl.flock(lock, fcntl.LOCK_EX)
            print(f"{PROGRESS}starting, as the other build has ended", file=sys.stderr, flush=True)
        yield


def build_all(request: BuildRequest, images: Sequence[Image]) -> dict[str, str]:
    """Build and push the images. Return each service's image reference, pinned by digest."""
    require_secure_login()
    choose_builder()
    with tempfile.TemporaryDirectory() as folder, ThreadPoolExecutor() as pool:
        context = export(request.checkout, request.commit, Path(folder))
        check_dockerfiles(context, request, images)
        tags = [f"{request.name(image)}:{request.commit}" for image in images]
        digests = list(pool.map(partial(build, context), images, tags))
    return {
        image.service: f"{request.name(image)}@{digest}"
        for image, digest in zip(images, digests, strict=True)
    }


@waiting_for("the registry")
def in_registry(images: Sequence[str]) -> Sequence[str]:
    """Return the images that exist in the registry.

    If the registry is unreachable, return all of them, because the nodes may have them cached.
    """
    registry = replace(Credentials.read(os.environ[READER]), timeout=OPTIONAL_SECONDS)
    try:
        present = map_concurrently(registry.has, images)
        return [image for image, exists in zip(images, present, strict=True) if exists]
    except RegistryError as error:
        if isinstance(error, CredentialsError):
            raise BuildError(
                f"{registry.server} rejects the pull token",
                suggest.pulumi("config set --secret --path 'docker:registryAuth[0].password'"),
            ) from None
        print(f"warning: {registry.server} is unreachable: {error}", file=sys.stderr)
        return images


def require_secure_login() -> None:
    """Raise BuildError if logging in to the registry would send credentials without TLS.

    Docker and trivy report all other registry problems themselves.
    """
    registry = replace(Credentials.read(os.environ[READER]), timeout=OPTIONAL_SECONDS)
    try:
        registry.request("GET", "/v2/")
    except InsecureLoginError as error:
        fix = "configure the registry's public URL with https (in Gitea: ROOT_URL)"
        raise BuildError(f"{registry.server}: {error}", fix) from None
    except RegistryError:
        return


if __name__ == "__main__":
    # Ctrl-C in `pulumi up` sends SIGTERM. Exit cleanly, so that the exported files are deleted.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        print(json.dumps(main(BuildRequest.read(sys.argv[1]))))
    except BuildError as failed:
        sys.exit(str(failed))
