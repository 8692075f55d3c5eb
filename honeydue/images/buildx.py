"""Checks the Dockerfiles of an exported commit, and builds its images with `docker buildx`."""

from __future__ import annotations

import json
import os
import re
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from textwrap import shorten
from typing import Final

from honeydue import suggest
from honeydue.images.request import SECRET, BuildRequest, Image
from honeydue.images.tools import BuildError, run

BUILDER: Final = "honeydue-builder"
PREDEFINED: Final = r"(?i:(HTTPS?|FTP|NO|ALL)_PROXY)|BUILDKIT_\w+|SOURCE_DATE_EPOCH"
"""Matches Docker's predefined build arguments, which a Dockerfile need not declare with ARG."""

# Matches buildx's summary of a failed step: its name and last lines. FROM only pulls, so skip it.
FAILED_STEP: Final = r"(?m)^------\n > (\[[^]\n]*\d+/\d+\] (?!FROM ).*):\n((?:.*\n)*?)------$"


def choose_builder() -> None:
    """Select this project's buildx builder, creating it if needed, unless BUILDX_BUILDER is set."""
    if not os.environ.get("BUILDX_BUILDER"):
        try:
            buildx("inspect", BUILDER)
        except BuildError:
            buildx("create", "--name", BUILDER, "--driver", "docker-container")
        os.environ["BUILDX_BUILDER"] = BUILDER


def check_dockerfiles(context: Path, request: BuildRequest, missing: Sequence[Image]) -> None:
    """Raise BuildError if a Dockerfile is missing or does not declare a required build argument.

    Docker silently drops undeclared arguments, which could leave a web page with no API URL, or
    with that of another stack.
    """
    for image in request.images:
        if not (context / image.dockerfile).is_file():
            setting = f"honeydue:services.{image.service}.build.dockerfile"
            raise BuildError(
                f"the commit has no file {image.dockerfile}, from which {image.service} is built",
                suggest.pulumi(f"config set --path {setting} FILE"),
            )
    with_pages = [image for image in request.images if image.has_pages]
    for image in missing:
        if image.has_pages or image.arguments.keys() - image.shared:
            check_arguments(context, image, [other for other in with_pages if other != image])


def check_arguments(context: Path, image: Image, others: Sequence[Image]) -> None:
    """Raise BuildError if the Dockerfile has no ARG for a build argument that the image needs.

    Arguments in the service's `build.args` are always needed. An argument from
    `honeydue:environment` is needed if the image serves web pages, the source code reads the
    variable, and none of `others` (the other images with web pages) declares it.
    """
    stage = f"the stage {image.target}" if image.target else "the last stage"
    cause = f"does not reach {stage} of {image.dockerfile}, from which {image.service} is built"
    for name in dropped_arguments(context, image):
        fix = f"write `ARG {name}` in the stage that uses it, after FROM; deploy that commit"
        if name not in image.shared:
            setting = f"honeydue:services.{image.service}.build.args"
            remove = suggest.pulumi(f"config rm --path '{setting}[\"{name}\"]'")
            raise BuildError(
                f"the build argument {name} of {setting} {cause}",
                f"{fix}. If nothing uses it: {remove}",
            )
        is_needed = image.has_pages and is_read(context, name)
        if is_needed and all(name in dropped_arguments(context, other) for other in others):
            raise BuildError(
                f"the application reads honeydue:environment.{name}, but that build argument "
                f"{cause}",
                fix,
            )


def dropped_arguments(context: Path, image: Image) -> list[str]:
    """Return the build arguments that neither the target stage nor its dependencies declare."""
    if not image.arguments:
        return []
    try:
        outline = json.loads(buildx(*build_command(image, context), "--call=outline,format=json"))
    except BuildError as failed:  # The build itself will report an invalid Dockerfile.
        why = shorten(failed.last_error, 200)
        print(
            f"warning: the build arguments of {image.service} are not checked: {why}",
            file=sys.stderr,
        )
        return []
    used = {argument["name"] for argument in outline.get("args") or ()}
    return [
        name for name in image.arguments if name not in used and not re.fullmatch(PREDEFINED, name)
    ]


def is_read(context: Path, variable: str) -> bool:
    """Return True if any file in the build context contains `process.env.<variable>`.

    Next.js replaces such references with the variable's value at build time.
    """
    use = re.compile(rf"process\.env\.{variable}\b".encode())
    return any(use.search(file.read_bytes()) for file in context.rglob("*") if file.is_file())


def build(context: Path, image: Image, tag: str) -> str:
    """Build the image, push it as `tag`, and return its digest.

    The files of an image without hosts are dated 1970, so identical files produce the same digest
    on any builder. Other images keep their files' real dates, because a web server responds with
    "304 Not Modified" unless a changed file is newer. Only the builder's cache keeps their digest.
    """
    metadata = context.parent / f"{image.service}.json"
    # Layer compression dominates small builds. Compared with gzip, zstd is faster to compress and
    # to extract, and its layers are smaller.
    output = f"type=image,name={tag},push=true,oci-mediatypes=true,compression=zstd"
    if not image.serves_browsers:
        output += ",rewrite-timestamp=true"
    with reporting_failed_step(image):
        buildx(
            *build_command(image, context),
            *(f"--secret=id={name},env={SECRET}{name}" for name in image.secrets),
            # The build time would change the digest, in the image's metadata and in its provenance.
            "--build-arg", "SOURCE_DATE_EPOCH=0", "--provenance=false",
            "--output", output, "--progress=plain", "--metadata-file", str(metadata),
            **{SECRET + name: os.environ[SECRET + name] for name in image.secrets},
        )  # fmt: skip
    digest: str = json.loads(metadata.read_text())["containerimage.digest"]
    return digest


@contextmanager
def reporting_failed_step(image: Image) -> Iterator[None]:
    """If a build in this context fails at a Dockerfile instruction, name it in the BuildError.

    This keeps the instruction's output from being mistaken for an error of Docker itself.
    """
    try:
        yield
    except BuildError as failed:
        if not (step := re.search(FAILED_STEP, failed.output)):
            raise
        raise BuildError(
            f"the build of {image.service} failed in {image.dockerfile}, "
            f"at {shorten(step[1], 200)}",
            "fix the error shown above, and deploy again: docs/book/08-registry-and-images.md",
            step[2] + failed.last_error.partition("\n")[0],
        ) from None


def build_command(image: Image, context: Path) -> list[str]:
    """Return the buildx arguments for the context, Dockerfile, target and build arguments."""
    command = ["build", str(context / image.context)]
    if image.target:
        command += ["--target", image.target]
    command += ["--file", str(context / image.dockerfile), "--platform", "linux/amd64"]
    command += [f"--build-arg={name}={value}" for name, value in image.arguments.items()]
    return command


def buildx(*arguments: str, **secret: str) -> str:
    return run("docker", "buildx", *arguments, **secret)
