"""The three images of one commit: found in the registry, or built, pushed and scanned.

    python -m honeydue.images.build 237c6b8 gitea.treytartt.com/admin/honeydue ../honeyDueAPI-go \\
        sha256:… sha256:… sha256:…

honeydue/images/release.py runs it. The digests are those of honeydue:images, in the order of SERVICES;
without them everything is built. A tag is never trusted: whoever may write to the registry can push
anything under the next commit's tag.

git, docker and trivy are called as you would by hand, each with its own login in the environment.
So no secret is on a command line or on the disk.
"""

from __future__ import annotations

import fcntl
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final

from honeydue.programs import environment, install
from honeydue.registry import Login, LoginError, RegistryError

SERVICES: Final = ("api", "worker", "admin")
BUILDER: Final = "honeydue-builder"
VULNERABLE: Final = 3  # trivy's exit code when it finds something; 1 means that it could not scan
READER: Final = "READER_AUTH_CONFIG"  # the login that only reads, as DOCKER_AUTH_CONFIG has one
ARGUMENTS: Final = "BUILD_ARGUMENTS"  # JSON: the variables that are compiled into the images
INHERITED: Final = "inherited"  # the release of images that were taken over, and name no commit

# A pattern of a program's output in lower case, its cause, and the fix. The first that fits counts.
CAUSES: Final = (
    (
        "not a valid object name",
        "honeydue:release names a commit that the checkout in honeydue:app.path does not have",
        "in that checkout: git fetch",
    ),
    (
        "not a git repository",
        "honeydue:app.path is not the application's git checkout",
        "pulumi config set --path honeydue:app.path ../honeyDueAPI-go",
    ),
    (
        "connect to the docker ",  # daemon, or API: the newer form
        "Docker is not running, and a new release has to be built",
        "start Docker, or name your own builder: export BUILDX_BUILDER=<name>",
    ),
    (
        "target stage",
        "the Dockerfile in honeydue:app.path does not have all targets: api, worker, admin",
        "write `FROM … AS <target>` for the missing one, commit, and deploy that commit",
    ),
    (
        r"docker\.io.*(unauthorized|incorrect username)",
        "Docker Hub refuses your login, and the build needs an image from there",
        "docker login",
    ),
    (
        "failed to push.*(unauthorized|denied)",
        "the registry refuses honeydue:registry.token",
        "make a token with write:package, then: pulumi config set --secret --path "
        "honeydue:registry.token; `docker buildx version` must be 0.26 or newer to use it",
    ),
)


@dataclass(frozen=True, kw_only=True)
class BuildInputs:
    """Everything that this program needs for one release."""

    release: str
    image_prefix: str
    checkout: str
    digests: tuple[str, ...]
    """In the order of SERVICES. Empty when this release was never built."""
    arguments: Mapping[str, str]
    reader: Login
    writer: Login

    @property
    def command_line(self) -> list[str]:
        return [self.release, self.image_prefix, self.checkout, *self.digests]

    @property
    def environment(self) -> dict[str, str]:
        """The build arguments, and the logins of docker and trivy."""
        return {
            ARGUMENTS: json.dumps(self.arguments),
            "DOCKER_AUTH_CONFIG": self.writer.docker_config,
            READER: self.reader.docker_config,
            # Where there is no ~/.docker/config.json, trivy looks at the variable above only if
            # this names some file.
            "REGISTRY_AUTH_FILE": "/dev/null",
        }


class Failed(Exception):  # noqa: N818 - reads as what it says
    """The last lines of the program that failed, then what is wrong and how to fix it."""

    def __init__(self, cause: str, fix: str, output: str = "") -> None:
        lines = [line for line in output.splitlines() if line.strip()][-40:]
        super().__init__("\n".join([*lines, f"error: {cause}", f"  fix: {fix}"]))


def main(release: str, prefix: str, app: str, *digests: str) -> dict[str, Any]:
    """`images`: service → `<prefix>-<service>@sha256:…`, all of them ready to run. `built`: when
    they were pushed, in Unix time; 0 when the registry had them."""
    images = named(prefix, digests)
    if images and in_registry(images.values()):
        return {"images": images, "built": 0}
    if release == INHERITED:
        raise Failed(
            "the old cluster's images name no commit, so they cannot be built again. The registry "
            "has lost them, or a variable NEXT_PUBLIC_… has changed",
            "release a commit: python -m ops deploy",
        )
    print(f"building {release}", *left_out(app), sep="\n", file=sys.stderr, flush=True)
    with alone():
        return {"images": build_and_scan(release, prefix, app), "built": time.time()}


@contextmanager
def alone() -> Iterator[None]:
    """One build at a time on this machine. The build of a killed `pulumi up` may still run."""
    with Path(tempfile.gettempdir(), f"honeydue-build-{os.getuid()}.lock").open("a") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            print("waiting until another build has ended", file=sys.stderr, flush=True)
            fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def build_and_scan(release: str, prefix: str, app: str) -> dict[str, str]:
    choose_builder()
    with tempfile.TemporaryDirectory() as folder, ThreadPoolExecutor() as pool:
        context = export(app, release, Path(folder))
        check_arguments(context, arguments())
        tags = [f"{prefix}-{service}:{release}" for service in SERVICES]
        images = named(prefix, pool.map(partial(build, context), SERVICES, tags))
    for image in images.values():  # one after the other: trivy locks its cache
        print(f"scanning {image}", file=sys.stderr, flush=True)
        scan(image)
    return images


def named(prefix: str, digests: Iterable[str]) -> dict[str, str]:
    pairs = zip(SERVICES, digests, strict=False)  # or none at all
    return {service: f"{prefix}-{service}@{digest}" for service, digest in pairs}


def in_registry(images: Iterable[str]) -> bool:
    registry = Login.read(os.environ[READER])
    try:
        return all(registry.has(image) for image in images)
    except LoginError:
        raise Failed(
            f"{registry.server} refuses the token with read:package",
            "pulumi config set --secret --path 'docker:registryAuth[0].password'",
        ) from None
    except RegistryError as error:
        # Nodes may have these images, and a rollback must not wait for the registry.
        print(f"warning: {registry.server} does not answer: {error}", file=sys.stderr)
        return True


def choose_builder() -> None:
    """The operator's BUILDX_BUILDER, else our own, which is made on the first build."""
    if not os.environ.get("BUILDX_BUILDER"):
        try:
            buildx("inspect", BUILDER)
        except Failed:
            buildx("create", "--name", BUILDER, "--driver", "docker-container")
        os.environ["BUILDX_BUILDER"] = BUILDER


def export(app: str, release: str, folder: Path) -> Path:
    """The commit's own files, with the same modes on every machine. Nothing else can get into an
    image: no `.env` that lies in the checkout, and no change that is not committed."""
    archive = folder / "context.tar"
    run("git", "-C", app, "-c", "tar.umask=0022",
        "archive", "--prefix=context/", f"--output={archive}", release)  # fmt: skip
    run("tar", "-xpf", str(archive), "-C", str(folder))
    return folder / "context"


def left_out(app: str) -> list[str]:
    """Warnings about files in the checkout that a build by hand would see, and ours does not."""
    git = ("git", "--no-optional-locks", "-C", app)  # a commit may run meanwhile
    lines = run(*git, "status", "--porcelain", "--ignored", ".").splitlines()
    changed = [line[3:] for line in lines if not line.startswith("!!")]
    # Ignored folders, such as node_modules/, are made by the build.
    ignored = [line[3:] for line in lines if re.fullmatch(r"!! .*(?<!/)(?<!\.DS_Store)", line)]
    return [
        f"not in the images, because {why}: {', '.join(files[:8])}{' …' if files[8:] else ''}"
        for why, files in (("it is in no commit", changed), ("git ignores it", ignored))
        if files
    ]


def arguments() -> dict[str, str]:
    return dict(json.loads(os.environ.get(ARGUMENTS, "{}")))


def check_arguments(context: Path, values: Mapping[str, str]) -> None:
    """Docker drops a build argument that the Dockerfile does not declare. The panel would then
    have no API, or another stack's."""
    files = {file: file.read_bytes() for file in context.rglob("*") if file.is_file()}
    dockerfile = files.get(context / "Dockerfile", b"").decode()
    for name in values:
        used = any(f"process.env.{name}".encode() in text for text in files.values())
        if used and not re.search(rf"(?im)^\s*ARG\b.*\s{name}\b", dockerfile):
            raise Failed(
                f"the admin panel reads {name} when it is built, and the Dockerfile does not "
                "pass it on",
                f"write `ARG {name}` before the line that builds the panel, and deploy that commit",
            )


def build(context: Path, service: str, image: str) -> str:
    """Pushes `image`, and returns its digest.

    The same files give the same digest, and a Deployment whose digest is the same does not roll:
    every date in the image is 1970. Only the admin panel's files have one that follows from their
    content, because Next.js tells browsers by date and size whether a file has changed.
    """
    push = f"name={image},push=true"
    if service != "admin":
        return export_image(service, context, push)
    content = export_image(service, context, "push=false").removeprefix("sha256:")
    date = int(content[:7], 16)  # 28 bits: before August 1978
    return export_image(service, context, f"{push},source-date-epoch={date}")


def export_image(service: str, context: Path, output: str) -> str:
    """Its digest. What is built already comes from the builder's cache."""
    metadata = context.parent / f"{service}.json"
    buildx(
        "build", str(context), "--target", service, "--platform", "linux/amd64",
        *(f"--build-arg={name}={value}" for name, value in arguments().items()),
        # No provenance, which would say when it was built.
        "--build-arg", "SOURCE_DATE_EPOCH=0", "--provenance=false",
        # Most of a small change's build is to compress the layers: zstd is faster than gzip here
        # and on the nodes, and there is less to push.
        "--output", f"type=image,{output},"
        "oci-mediatypes=true,rewrite-timestamp=true,compression=zstd",
        "--metadata-file", str(metadata),
    )  # fmt: skip
    digest: str = json.loads(metadata.read_text())["containerimage.digest"]
    return digest


def scan(image: str) -> None:
    """Refuses a critical vulnerability, unless honeydue/trivyignore.yaml accepts it."""
    run("trivy", "image", "--image-src", "remote", "--scanners", "vuln", "--severity", "CRITICAL",
        "--exit-code", str(VULNERABLE), "--ignorefile", "honeydue/trivyignore.yaml",
        "--no-progress", image,
        DOCKER_AUTH_CONFIG=os.environ[READER])  # fmt: skip


def buildx(*arguments: str) -> None:
    run("docker", "buildx", *arguments)


def run(*command: str, **secret: str) -> str:
    """Returns its output. `secret`: variables that this program alone gets. Raises Failed."""
    try:
        variables = environment(command[0], **secret)
        done = subprocess.run(command, env=variables, capture_output=True, text=True, check=False)
    except FileNotFoundError:
        raise Failed(f"{command[0]} is not on the PATH", install(command[0])) from None
    if done.returncode == 0:
        return done.stdout
    output = done.stdout + done.stderr
    if command[0] == "trivy" and done.returncode == VULNERABLE:
        raise Failed(
            f"{command[-1]} has critical vulnerabilities, and is not released",
            "update the package; or accept it until a day, in honeydue/trivyignore.yaml",
            output,
        )
    for words, cause, fix in CAUSES:
        if re.search(words, output.lower()):
            raise Failed(cause, fix, output)
    raise Failed(f"{' '.join(command[:3])} failed", "read what it says above", output)


if __name__ == "__main__":
    # Ctrl-C in `pulumi up` sends SIGTERM: the exported files are deleted all the same.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        print(json.dumps(main(*sys.argv[1:])))
    except Failed as failed:
        sys.exit(str(failed))
