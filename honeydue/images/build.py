"""Finds a commit's images in the registry, and builds, pushes and scans the missing ones.

    python -m honeydue.images.build '{"commit": "237c6b8", "images": [{"service": …, …}], …}'

honeydue/images/images.py runs this module with a `BuildRequest` as JSON. Any image without a known
digest is built. Tags are never trusted, because anyone with write access to the registry could push
an image under the next commit's tag.

git, docker and trivy run as subprocesses and receive credentials through environment variables, so
no secret appears on a command line or on disk.
"""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
import re
import signal
import sys
import tarfile
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from pathlib import Path
from textwrap import shorten
from typing import Any, Final

from honeydue import suggest
from honeydue.clients.registry import (
    Credentials,
    CredentialsError,
    InsecureLoginError,
    RegistryError,
)
from honeydue.config.models.base import INHERITED
from honeydue.config.operation import is_rebuild, is_rollback
from honeydue.config.timeouts import OPTIONAL_SECONDS
from honeydue.errors import FIX, OpsError
from honeydue.local import processes
from honeydue.local.git import fetch_command
from honeydue.local.threads import map_concurrently
from honeydue.local.tools import install
from honeydue.local.waiting import waiting_for

BUILDER: Final = "honeydue-builder"
PROGRESS: Final = "build: "  # the prefix of the lines that `ops` shows while the build runs
VULNERABLE: Final = 3  # trivy's exit code when it finds something; 1 means that it could not scan
READER: Final = "READER_AUTH_CONFIG"  # read-only credentials, in the form of DOCKER_AUTH_CONFIG
SECRET: Final = "BUILD_SECRET_"  # a prefix, so that a secret named PATH overrides nothing
SUBMODULE: Final = "160000"  # git's file mode for a submodule
PATHS_SHOWN: Final = 8
AS_COMMITTED: Final = "* -export-ignore -export-subst -text -ident -filter !working-tree-encoding\n"
PREDEFINED: Final = r"(?i:(HTTPS?|FTP|NO|ALL)_PROXY)|BUILDKIT_\w+|SOURCE_DATE_EPOCH"
"""Matches Docker's predefined build arguments, which a Dockerfile need not declare with ARG."""
LFS_POINTER_BYTES: Final = 1024  # Every Git LFS pointer file is smaller than this.
LFS_POINTER: Final = rb"version https://git-lfs\S+\n(?:ext-.*\n)*oid sha256:(\w+)\nsize \d+\n"

# Matches buildx's summary of a failed step: its name and last lines. FROM only pulls, so skip it.
FAILED_STEP: Final = r"(?m)^------\n > (\[[^]\n]*\d+/\d+\] (?!FROM ).*):\n((?:.*\n)*?)------$"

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


@dataclass(frozen=True, kw_only=True)
class Image:
    """The build parameters of one service's image."""

    service: str
    target: str | None = None
    context: str = "."
    dockerfile: str = "Dockerfile"
    """`context` and `dockerfile` are relative to the repository root."""
    arguments: Mapping[str, str] = field(default_factory=dict)
    shared: Sequence[str] = ()
    """The names of the build arguments that come from honeydue:environment, not `build.args`."""
    secrets: Sequence[str] = ()
    """The names of the build secrets. Their values are passed as environment variables."""
    has_pages: bool = False
    """True if the image contains web pages, into which NEXT_PUBLIC_* arguments are compiled."""
    serves_browsers: bool = False
    digest: str = ""
    """The known digest, or "" if this commit has not been built with these parameters."""


@dataclass(frozen=True, kw_only=True)
class BuildRequest:
    """The images to find or build for one commit."""

    commit: str
    prefix: str
    """The image name without `-<service>`, such as `gitea.treytartt.com/admin/honeydue`."""
    checkout: str
    setting: str
    """The config key that sets the git checkout's path. Error messages refer to it."""
    images: Sequence[Image]

    def as_json(self) -> str:
        return json.dumps(asdict(self))

    @staticmethod
    def read(text: str) -> BuildRequest:
        fields = json.loads(text)
        return BuildRequest(**fields | {"images": [Image(**image) for image in fields["images"]]})

    def name(self, image: Image) -> str:
        return f"{self.prefix}-{image.service}"


def credentials(
    *, reader: Credentials, writer: Credentials, secrets: Mapping[str, str]
) -> dict[str, str]:
    """Return a build's environment variables: registry credentials and build secrets."""
    return {
        **{SECRET + name: value for name, value in secrets.items()},
        "DOCKER_AUTH_CONFIG": writer.docker_config,
        READER: reader.docker_config,
        # Without ~/.docker/config.json, trivy reads DOCKER_AUTH_CONFIG only if this variable points
        # to an existing file.
        "REGISTRY_AUTH_FILE": "/dev/null",
    }


class BuildError(Exception):
    """A failed build. The message has the tool's last output lines, the cause and the fix."""

    def __init__(self, cause: str, fix: str, output: str = "", *, tool: str = "") -> None:
        lines = [line for line in output.splitlines() if line.strip()][-40:]
        super().__init__("\n".join([*lines, f"error: {cause}{FIX}{fix}"]))
        self.output = output
        self.tool = tool
        """The tool that failed. Empty once the cause has been identified."""

    @property
    def last_error(self) -> str:
        """The output from buildx's last `ERROR:` line onward, or all of it if there is none."""
        return "".join(f"\n{self.output}".rpartition("\nERROR: ")[1:]).strip()


def main(request: BuildRequest) -> dict[str, Any]:
    """Build the images that are not in the registry. Raises BuildError.

    In the result, `images` maps each service to `<prefix>-<service>@sha256:…`, `pushed` lists the
    services that were built, and `built` is the Unix time of the build, or 0. After a build,
    `warnings` lists the non-blocking scan findings.
    """
    names = {image.service: f"{request.name(image)}@{image.digest}" for image in request.images}
    known = [names[image.service] for image in request.images if image.digest]
    available = in_registry(known)
    missing = [image for image in request.images if names[image.service] not in available]
    if not missing:
        return {"images": names, "pushed": [], "built": 0}
    if is_rollback():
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
            for reference in pushed.values():  # serially: trivy locks its cache
                if finding := scan(reference):
                    findings.append(finding)
    return {
        "images": names | pushed,
        "pushed": list(pushed),
        "built": time.time(),
        "warnings": findings,
    }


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
        if isinstance(error, CredentialsError) and not is_rollback():
            raise BuildError(
                f"{registry.server} rejects the pull token",
                suggest.pulumi("config set --secret --path 'docker:registryAuth[0].password'"),
            ) from None
        print(f"warning: {registry.server} is unreachable: {error}", file=sys.stderr)
        return images


def choose_builder() -> None:
    """Select this project's buildx builder, creating it if needed, unless BUILDX_BUILDER is set."""
    if not os.environ.get("BUILDX_BUILDER"):
        try:
            buildx("inspect", BUILDER)
        except BuildError:
            buildx("create", "--name", BUILDER, "--driver", "docker-container")
        os.environ["BUILDX_BUILDER"] = BUILDER


def export(app: str, release: str, folder: Path) -> Path:
    """Extract the commit into a build context that is identical on every machine, and return it.

    Uncommitted changes and untracked files, such as `.env`, therefore never end up in an image.
    """
    archive = folder / "commit.tar"
    write_archive(app, release, archive)
    context = folder.resolve() / "context"
    context.mkdir()
    context.chmod(0o755)
    with tarfile.open(archive) as opened:
        opened.extraction_filter = getattr(tarfile, "tar_filter", None)  # since Python 3.11.4
        opened.extractall(context)
        members = [member for member in opened if not member.isdir()]
    if len(members) != sum(path.is_symlink() or path.is_file() for path in context.rglob("*")):
        raise BuildError(
            "some file names in the commit collide on this file system",
            "rename one of two files that differ only in case, and deploy that commit",
        )
    for member in members:
        if member.isfile() and member.size < LFS_POINTER_BYTES:
            fetch_from_lfs(app, member.name, context / member.name)
    return context


def write_archive(app: str, release: str, archive: Path) -> None:
    """Run `git archive` in an empty repository that borrows the checkout's objects.

    The commit's .gitattributes could make git omit or modify files, so the empty repository
    overrides those attributes.
    """
    git = ("git", "-C", app, "--no-replace-objects")
    run(*git, "ls-tree", "-r", "--long", release)  # Makes a partial clone fetch the blobs.
    options = ("--show-object-format", "--git-path", "objects")
    hashes, objects, tree = run(*git, "rev-parse", *options, f"{release}:./").splitlines()
    bare = archive.with_name("repository")
    run("git", "init", "--bare", "--template=", f"--object-format={hashes}", str(bare))
    (bare / "objects/info/alternates").write_text(f"{Path(app, objects).resolve()}\n")
    (bare / "info").mkdir()
    (bare / "info/attributes").write_text(AS_COMMITTED)
    run("git", f"--git-dir={bare}", "-c", "tar.umask=022", "archive", f"--output={archive}", tree)


def fetch_from_lfs(app: str, name: str, file: Path) -> None:
    """If the file is a Git LFS pointer, replace it with the actual content."""
    content = file.read_bytes()
    if not (pointer := re.fullmatch(LFS_POINTER, content)):
        return
    output = ""
    try:
        content = run_binary(["git", "-C", app, "lfs", "smudge", "--", name], stdin=content)
    except BuildError as failed:
        output = failed.output
    if hashlib.sha256(content).hexdigest() != pointer[1].decode():
        raise BuildError(
            f"{name} is stored in Git LFS, and the checkout {app} has only its pointer",
            f"install git-lfs ({install('git-lfs')}), then: git -C {app} lfs fetch --all",
            output,
        )
    file.write_bytes(content)


def left_out(app: str) -> list[str]:
    """Return warnings about files that a manual `docker build` would include, but ours omits."""
    git = ("git", "--no-optional-locks", "-C", app)  # a commit may run meanwhile
    lines = run(*git, "status", "--porcelain", "--ignored", ".").splitlines()
    changed = [line[3:] for line in lines if not line.startswith("!!")]
    # Skip ignored directories, such as node_modules/, which the build generates.
    ignored = [line[3:] for line in lines if re.fullmatch(r"!! .*(?<!/)(?<!\.DS_Store)", line)]
    submodules = re.findall(rf"(?m)^{SUBMODULE} .*\t(.*)", run(*git, "ls-files", "--stage"))
    reasons = {
        "they are not committed": changed,
        "git ignores them": ignored,
        "they are submodules": submodules,
    }
    return [
        f"these paths are not in the images, because {why}: "
        f"{', '.join(files[:PATHS_SHOWN])}{' …' if len(files) > PATHS_SHOWN else ''}"
        for why, files in reasons.items()
        if files
    ]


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

    All timestamps are set to 1970, so identical files produce the same digest and cause no rollout.
    An image that serves browsers gets a timestamp derived from its content instead. With a fixed
    date, a web server would tell browsers that a changed file was "not modified".
    """
    push = f"name={tag},push=true"
    with reporting_failed_step(image):
        if not image.serves_browsers:
            return export_image(image, context, push)
        content = export_image(image, context, "push=false").removeprefix("sha256:")
        date = int(content[:7], 16)  # 28 bits: before August 1978
        return export_image(image, context, f"{push},source-date-epoch={date}")


def build_command(image: Image, context: Path) -> list[str]:
    """Return the buildx arguments for the context, Dockerfile, target and build arguments."""
    command = ["build", str(context / image.context)]
    if image.target:
        command += ["--target", image.target]
    command += ["--file", str(context / image.dockerfile), "--platform", "linux/amd64"]
    command += [f"--build-arg={name}={value}" for name, value in image.arguments.items()]
    return command


def export_image(image: Image, context: Path, output: str) -> str:
    """Run `docker buildx build` with these output options, and return the image's digest."""
    metadata = context.parent / f"{image.service}.json"
    buildx(
        *build_command(image, context),
        *(f"--secret=id={name},env={SECRET}{name}" for name in image.secrets),
        # Provenance would include the build time, and so change the digest.
        "--build-arg", "SOURCE_DATE_EPOCH=0", "--provenance=false",
        # Layer compression dominates small builds. Compared with gzip, zstd is faster to compress
        # and to extract, and its layers are smaller.
        "--output", f"type=image,{output},"
        "oci-mediatypes=true,rewrite-timestamp=true,compression=zstd",
        "--progress=plain", "--metadata-file", str(metadata),
        **{SECRET + name: os.environ[SECRET + name] for name in image.secrets},
    )  # fmt: skip
    digest: str = json.loads(metadata.read_text())["containerimage.digest"]
    return digest


def scan(image: str) -> str:
    """Scan the image for critical vulnerabilities with trivy, and return a warning or "".

    Raises BuildError if a vulnerability has a fix, or if the scan cannot run. While the cluster is
    being rebuilt, both cause only a warning.
    """
    print(f"scanning {image}", file=sys.stderr, flush=True)
    try:
        trivy(image)
    except BuildError as failed:
        found = ", ".join(dict.fromkeys(re.findall(r"\b(?:CVE|GHSA)-[\w-]+", failed.output)))
        if is_rebuild():
            return (
                f"{image} did not pass the vulnerability scan, and will be used anyway. {found}"
            ).strip()
        if failed.tool or not failed.output:  # The scan itself has failed.
            raise
        trivy(image, "--ignore-unfixed")
        return f"{image} has critical vulnerabilities for which no fix exists yet: {found}"
    return ""


def trivy(image: str, *options: str) -> None:
    run("trivy", "image", "--image-src", "remote", "--scanners", "vuln", "--severity", "CRITICAL",
        "--exit-code", str(VULNERABLE), "--ignorefile", "honeydue/trivyignore.yaml",
        "--no-progress", *options, image,
        DOCKER_AUTH_CONFIG=os.environ[READER])  # fmt: skip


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


def buildx(*arguments: str, **secret: str) -> str:
    return run("docker", "buildx", *arguments, **secret)


def run(*command: str, **secret: str) -> str:
    """Run a command and return its stdout. Raises BuildError.

    `secret` holds extra environment variables, whose values are masked in errors.
    """
    return run_binary(command, secret).decode(errors="replace")


def run_binary(
    command: Sequence[str], secret: Mapping[str, str] | None = None, stdin: bytes = b""
) -> bytes:
    """Run a command, and return stdout as bytes. Values of `secret` are masked in errors."""
    try:
        done = processes.run(*command, stdin=stdin, variables=secret)
    except OpsError as error:
        raise BuildError(error.what, error.fix) from None
    if done.returncode == 0:
        return bytes(done.stdout)
    output = masked((done.stdout + done.stderr).decode(errors="replace"), secret or {})
    if command[0] == "trivy" and done.returncode == VULNERABLE:
        raise BuildError(
            f"{command[-1]} has critical vulnerabilities, and will not be deployed",
            "update the vulnerable packages listed above; or add the vulnerabilities, with an "
            "expiry date, to honeydue/trivyignore.yaml",
            output,
        )
    what = " ".join(command[:3])
    raise BuildError(f"{what} failed", "see the output above", output, tool=command[0])


def masked(output: str, secret: Mapping[str, str]) -> str:
    """Return the output with the secrets masked.

    Each line of a secret is masked separately, because docker prefixes lines with a timestamp.
    Each long word is also masked, because a build step may print only part of a secret, such as the
    token in an .npmrc file. Very short lines, such as `}`, reveal nothing and are kept.
    """
    values = "\n".join(secret.values())
    parts = {*re.findall(r"\S.{2,}\S", values), *re.findall(r"[\w+/-]{16,}", values)}
    for part in sorted(parts, key=len, reverse=True):
        output = output.replace(part, "[secret]")
    return output


if __name__ == "__main__":
    # Ctrl-C in `pulumi up` sends SIGTERM. Exit cleanly, so that the exported files are deleted.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        print(json.dumps(main(BuildRequest.read(sys.argv[1]))))
    except BuildError as failed:
        sys.exit(str(failed))
