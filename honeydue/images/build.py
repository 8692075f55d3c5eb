"""The images of one commit: found in the registry, or built, pushed and scanned.

    python -m honeydue.images.build '{"commit": "237c6b8", "images": [{"service": …, …}], …}'

honeydue/images/images.py runs it with a `BuildRequest` as JSON. An image without a known digest is
built. A tag is never trusted: whoever may write to the registry can push anything under the next
commit's tag.

git, docker and trivy are called as you would by hand, each with credentials in its environment.
So no secret is on a command line or on the disk.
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

from honeydue.clients import processes
from honeydue.clients.registry import (
    Credentials,
    CredentialsError,
    InsecureLoginError,
    RegistryError,
)
from honeydue.clients.tools import install
from honeydue.config.base import INHERITED
from honeydue.config.mode import is_rebuild, is_rollback
from honeydue.config.timeouts import OPTIONAL_SECONDS
from honeydue.errors import OpsError

BUILDER: Final = "honeydue-builder"
VULNERABLE: Final = 3  # trivy's exit code when it finds something; 1 means that it could not scan
READER: Final = "READER_AUTH_CONFIG"  # read-only credentials, in the form of DOCKER_AUTH_CONFIG
SECRET: Final = "BUILD_SECRET_"  # begins the variable of a build secret, which may be called PATH
SUBMODULE: Final = "160000"  # git's mode
AS_COMMITTED: Final = "* -export-ignore -export-subst -text -ident -filter !working-tree-encoding\n"
PREDEFINED: Final = r"(?i:(HTTPS?|FTP|NO|ALL)_PROXY)|BUILDKIT_\w+|SOURCE_DATE_EPOCH"
"""The build arguments that need no ARG."""
LFS_POINTER_BYTES: Final = 1024  # A pointer is smaller.
LFS_POINTER: Final = rb"version https://git-lfs\S+\n(?:ext-.*\n)*oid sha256:(\w+)\nsize \d+\n"

# How buildx sums up a step that failed: its name, and its last lines. FROM only pulls an image.
FAILED_STEP: Final = r"(?m)^------\n > (\[[^]\n]*\d+/\d+\] (?!FROM ).*):\n((?:.*\n)*?)------$"

# A program, a pattern of its own error in lower case, the cause, and the fix. The first that fits
# counts. The fields of the BuildRequest are filled in.
CAUSES: Final = (
    (
        "git",
        "not a valid object name|not a tree object",
        "the checkout {checkout} does not have the commit {commit}",
        "git -C {checkout} fetch",
    ),
    (
        "git",
        "not a git repository|cannot change to",
        "{setting} names {checkout}, which is no git checkout",
        "clone the repository there, or: pulumi config set --path {setting} FOLDER",
    ),
    (
        "docker",
        "connect to the docker ",  # daemon, or API: the newer form
        "Docker is not running, and a new release has to be built",
        "start Docker, or name your own builder: export BUILDX_BUILDER=<name>",
    ),
    (
        "docker",
        "target stage",
        "the Dockerfile in {checkout} does not have the stage that a row's build.target names",
        "correct the row; or write `FROM … AS <target>`, commit, and deploy that commit",
    ),
    (
        "docker",
        r"docker\.io.*(unauthorized|incorrect username)",
        "Docker Hub refuses your credentials, and the build needs an image from there",
        "docker login",
    ),
    (
        "docker",
        # The error of a pull has the image's name after "failed to solve".
        "(failed to push|failed to solve: failed to (fetch|authorize)).*(unauthorized|denied)",
        "the registry refuses honeydue:registry.token",
        "make a token that may push, then: pulumi config set --secret --path "
        "honeydue:registry.token; `docker buildx version` must be 0.26 or newer to use it",
    ),
)


@dataclass(frozen=True, kw_only=True)
class Image:
    """The image of one row."""

    service: str
    target: str | None = None
    context: str = "."
    dockerfile: str = "Dockerfile"
    """Both are paths from the top of the repository."""
    arguments: Mapping[str, str] = field(default_factory=dict)
    shared: Sequence[str] = ()
    """The arguments that come from honeydue:environment. Every image gets them, needed or not."""
    secrets: Sequence[str] = ()
    """Their names. The values are in the environment."""
    has_pages: bool = False
    """The shared arguments are meant for such an image."""
    serves_browsers: bool = False
    digest: str = ""
    """Empty when this commit was never built that way."""


@dataclass(frozen=True, kw_only=True)
class BuildRequest:
    """The images that are needed of one commit."""

    commit: str
    prefix: str
    """`gitea.treytartt.com/admin/honeydue`; `-<row>` follows."""
    checkout: str
    setting: str
    """The one that names the checkout."""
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
    """The environment of a build: what docker and trivy log in with, and the build secrets."""
    return {
        **{SECRET + name: value for name, value in secrets.items()},
        "DOCKER_AUTH_CONFIG": writer.docker_config,
        READER: reader.docker_config,
        # Where there is no ~/.docker/config.json, trivy looks at the variable above only if this
        # names some file.
        "REGISTRY_AUTH_FILE": "/dev/null",
    }


class BuildError(Exception):
    """The last lines of the program that failed, then what is wrong and how to fix it."""

    def __init__(self, cause: str, fix: str, output: str = "", *, program: str = "") -> None:
        lines = [line for line in output.splitlines() if line.strip()][-40:]
        super().__init__("\n".join([*lines, f"error: {cause}", f"  fix: {fix}"]))
        self.output = output
        self.program = program
        """The one that failed, as long as the cause is not known."""

    @property
    def last_error(self) -> str:
        """The program's own words. Before them, docker repeats what the build's steps print."""
        return "".join(f"\n{self.output}".rpartition("\nERROR: ")[1:]).strip()


def main(request: BuildRequest) -> dict[str, Any]:
    """Returns `images`: row → `<prefix>-<row>@sha256:…`, all of them ready to run. `pushed`: the
    rows whose images were built now. `built`: when, in Unix time, or 0. After a build,
    `warnings` lists the scan findings that do not block it. Raises BuildError.
    """
    names = {image.service: f"{request.name(image)}@{image.digest}" for image in request.images}
    known = [names[image.service] for image in request.images if image.digest]
    available = in_registry(known)
    missing = [image for image in request.images if names[image.service] not in available]
    if not missing:
        return {"images": names, "pushed": [], "built": 0}
    if is_rollback():
        raise BuildError(
            f"the registry has lost the image of {missing[0].service}, and a rollback builds nothing",
            f"ops deploy {request.commit}",
        )
    if request.commit == INHERITED:
        raise BuildError(
            f"the old cluster's images name no commit, so that of {missing[0].service} cannot be "
            "built. The registry has lost it, or the row's build has changed",
            "release a commit: ops deploy",
        )
    with explained(request):
        rows = ", ".join(image.service for image in missing)
        warnings = left_out(request.checkout)
        print(f"building {rows} of {request.commit}", *warnings, sep="\n", file=sys.stderr)
        with build_lock():
            pushed = build_all(request, missing)
            findings = [*filter(None, map(scan, pushed.values()))]  # in turn: trivy locks its cache
    return {
        "images": names | pushed,
        "pushed": [*pushed],
        "built": time.time(),
        "warnings": findings,
    }


@contextmanager
def explained(request: BuildRequest) -> Iterator[None]:
    """Gives the failure of a program its cause, if that is one of CAUSES."""
    try:
        yield
    except BuildError as failed:
        for program, words, *texts in CAUSES:
            if program == failed.program and re.search(words, failed.last_error.lower()):
                cause, fix = (text.format_map(vars(request)) for text in texts)
                raise BuildError(cause, fix, failed.output) from None
        raise


@contextmanager
def naming_the_step(image: Image) -> Iterator[None]:
    """A step of the Dockerfile that fails is the cause, whatever it prints."""
    try:
        yield
    except BuildError as failed:
        if not (step := re.search(FAILED_STEP, failed.output)):
            raise
        raise BuildError(
            f"the build of {image.service} failed in {image.dockerfile}, at {shorten(step[1], 200)}",
            "correct what that step says above, and deploy again: "
            "docs/book/08-registry-and-images.md",
            step[2] + failed.last_error.partition("\n")[0],
        ) from None


@contextmanager
def build_lock() -> Iterator[None]:
    """One build at a time on this machine. The build of a killed `pulumi up` may still run."""
    with Path(tempfile.gettempdir(), f"honeydue-build-{os.getuid()}.lock").open("a") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            print("waiting until another build has ended", file=sys.stderr, flush=True)
            fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def build_all(request: BuildRequest, images: Sequence[Image]) -> dict[str, str]:
    """Row → its pushed image, by digest."""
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


def in_registry(images: Sequence[str]) -> Sequence[str]:
    """Those that it has. Without an answer all count as there, because nodes may have them."""
    registry = replace(Credentials.read(os.environ[READER]), timeout=OPTIONAL_SECONDS)
    try:
        return [image for image in images if registry.has(image)]
    except RegistryError as error:
        if isinstance(error, CredentialsError) and not is_rollback():
            raise BuildError(
                f"{registry.server} refuses the token that pulls",
                "pulumi config set --secret --path 'docker:registryAuth[0].password'",
            ) from None
        print(f"warning: {registry.server} does not answer: {error}", file=sys.stderr)
        return images


def choose_builder() -> None:
    """The operator's BUILDX_BUILDER, else our own, which is made on the first build."""
    if not os.environ.get("BUILDX_BUILDER"):
        try:
            buildx("inspect", BUILDER)
        except BuildError:
            buildx("create", "--name", BUILDER, "--driver", "docker-container")
        os.environ["BUILDX_BUILDER"] = BUILDER


def export(app: str, release: str, folder: Path) -> Path:
    """Return a folder with the commit's own files, with the same bytes and modes on every machine.

    Nothing else can get into an image: no `.env` in the checkout, and no uncommitted change.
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
            "this disk cannot hold all files of the commit beside each other",
            "rename one of two files that differ only in case, and deploy that commit",
        )
    for member in members:
        if member.isfile() and member.size < LFS_POINTER_BYTES:
            fetch_from_lfs(app, member.name, context / member.name)
    return context


def write_archive(app: str, release: str, archive: Path) -> None:
    """Run `git archive` in an empty repository that borrows the checkout's objects.

    Its own attributes win over .gitattributes, by which git would drop and change files.
    """
    git = ("git", "-C", app, "--no-replace-objects")
    run(*git, "ls-tree", "-r", "--long", release)  # A partial clone fetches its files for that.
    asked = ("--show-object-format", "--git-path", "objects")
    hashes, objects, tree = run(*git, "rev-parse", *asked, f"{release}:./").splitlines()
    bare = archive.with_name("repository")
    run("git", "init", "--bare", "--template=", f"--object-format={hashes}", str(bare))
    (bare / "objects/info/alternates").write_text(f"{Path(app, objects).resolve()}\n")
    (bare / "info").mkdir()
    (bare / "info/attributes").write_text(AS_COMMITTED)
    run("git", f"--git-dir={bare}", "-c", "tar.umask=022", "archive", f"--output={archive}", tree)


def fetch_from_lfs(app: str, name: str, file: Path) -> None:
    """If this file is a pointer of Git LFS, replace it with what it stands for."""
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
    """Warnings about files in the checkout that a build by hand would see, and ours does not."""
    git = ("git", "--no-optional-locks", "-C", app)  # a commit may run meanwhile
    lines = run(*git, "status", "--porcelain", "--ignored", ".").splitlines()
    changed = [line[3:] for line in lines if not line.startswith("!!")]
    # Ignored folders, such as node_modules/, are made by the build.
    ignored = [line[3:] for line in lines if re.fullmatch(r"!! .*(?<!/)(?<!\.DS_Store)", line)]
    submodules = re.findall(rf"(?m)^{SUBMODULE} .*\t(.*)", run(*git, "ls-files", "--stage"))
    reasons = {
        "it is in no commit": changed,
        "git ignores it": ignored,
        "it is a submodule": submodules,
    }
    return [
        f"not in the images, because {why}: {', '.join(files[:8])}{' …' if files[8:] else ''}"
        for why, files in reasons.items()
        if files
    ]


def check_dockerfiles(context: Path, request: BuildRequest, missing: Sequence[Image]) -> None:
    """Docker drops a build argument that no stage of the image declares. A page would then have no
    API, or another stack's."""
    for image in request.images:
        if not (context / image.dockerfile).is_file():
            raise BuildError(
                f"the commit has no file {image.dockerfile}, from which {image.service} is built",
                f"pulumi config set --path honeydue:services.{image.service}.build.dockerfile FILE",
            )
    with_pages = [image for image in request.images if image.has_pages]
    for image in missing:
        if image.has_pages or image.arguments.keys() - image.shared:
            check_arguments(context, image, [other for other in with_pages if other != image])


def check_arguments(context: Path, image: Image, others: Sequence[Image]) -> None:
    """`others`: the other images with pages. A shared argument may be meant for one of them."""
    stage = f"the stage {image.target}" if image.target else "the last stage"
    cause = f"does not reach {stage} of {image.dockerfile}, from which {image.service} is built"
    for name in dropped_arguments(context, image):
        fix = f"write `ARG {name}` in the stage that uses it, after FROM; deploy that commit"
        if name not in image.shared:
            setting = f"honeydue:services.{image.service}.build.args"
            raise BuildError(
                f"{name} of {setting} {cause}",
                f"{fix}. If nothing uses it: pulumi config rm --path '{setting}[\"{name}\"]'",
            )
        is_needed = image.has_pages and is_read(context, name)
        if is_needed and all(name in dropped_arguments(context, other) for other in others):
            raise BuildError(f"the application reads honeydue:environment.{name}. It {cause}", fix)


def dropped_arguments(context: Path, image: Image) -> list[str]:
    """Ask the builder which arguments neither the image's stage sees, nor one that it needs."""
    if not image.arguments:
        return []
    try:
        outline = json.loads(buildx(*build_command(image, context), "--call=outline,format=json"))
    except BuildError as failed:  # If the Dockerfile is wrong, the build says so.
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
    """True when Next.js would compile the variable into a page."""
    use = re.compile(rf"process\.env\.{variable}\b".encode())
    return any(use.search(file.read_bytes()) for file in context.rglob("*") if file.is_file())


def build(context: Path, image: Image, tag: str) -> str:
    """Pushes the image as `tag`, and returns its digest.

    The same files give the same digest, and a Deployment whose digest is the same does not roll:
    every date in the image is 1970. Only an image that serves browsers has a date that follows
    from its content, because web servers tell them by date and size whether a file has changed.
    """
    push = f"name={tag},push=true"
    with naming_the_step(image):
        if not image.serves_browsers:
            return export_image(image, context, push)
        content = export_image(image, context, "push=false").removeprefix("sha256:")
        date = int(content[:7], 16)  # 28 bits: before August 1978
        return export_image(image, context, f"{push},source-date-epoch={date}")


def build_command(image: Image, context: Path) -> list[str]:
    """Return the words for buildx that say what is built."""
    return [
        "build", str(context / image.context),
        *(("--target", image.target) if image.target else ()),
        "--file", str(context / image.dockerfile), "--platform", "linux/amd64",
        *(f"--build-arg={name}={value}" for name, value in image.arguments.items()),
    ]  # fmt: skip


def export_image(image: Image, context: Path, output: str) -> str:
    """Its digest. What is built already comes from the builder's cache."""
    metadata = context.parent / f"{image.service}.json"
    buildx(
        *build_command(image, context),
        *(f"--secret=id={name},env={SECRET}{name}" for name in image.secrets),
        # No provenance, which would say when it was built.
        "--build-arg", "SOURCE_DATE_EPOCH=0", "--provenance=false",
        # Most of a small change's build is to compress the layers: zstd is faster than gzip here
        # and on the nodes, and there is less to push.
        "--output", f"type=image,{output},"
        "oci-mediatypes=true,rewrite-timestamp=true,compression=zstd",
        "--progress=plain", "--metadata-file", str(metadata),
        **{SECRET + name: os.environ[SECRET + name] for name in image.secrets},
    )  # fmt: skip
    digest: str = json.loads(metadata.read_text())["containerimage.digest"]
    return digest


def scan(image: str) -> str:
    """Return a warning, or "". Raises BuildError for a critical vulnerability that has a fix."""
    print(f"scanning {image}", file=sys.stderr, flush=True)
    try:
        trivy(image)
    except BuildError as failed:
        found = ", ".join(dict.fromkeys(re.findall(r"\b(?:CVE|GHSA)-[\w-]+", failed.output)))
        if is_rebuild():
            return f"{image} did not pass the scan, and will be used anyway. {found}".strip()
        if failed.program or not failed.output:  # The scan itself has failed.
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
    """Check before Docker and trivy get the credentials. They report any other problem."""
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
    """Returns its output. `secret`: variables that this program alone gets. Raises BuildError."""
    return run_binary(command, secret).decode(errors="replace")


def run_binary(
    command: Sequence[str], secret: Mapping[str, str] | None = None, stdin: bytes = b""
) -> bytes:
    """As `run`, with bytes. The output in an error has `secret` masked."""
    try:
        done = processes.run(*command, stdin=stdin, variables=secret)
    except OpsError as error:
        raise BuildError(error.what, error.fix) from None
    if done.returncode == 0:
        return bytes(done.stdout)
    output = masked((done.stdout + done.stderr).decode(errors="replace"), secret or {})
    if command[0] == "trivy" and done.returncode == VULNERABLE:
        raise BuildError(
            f"{command[-1]} has critical vulnerabilities, and is not released",
            "update the package; or ignore it, with an expiry date, in honeydue/trivyignore.yaml",
            output,
        )
    what = " ".join(command[:3])
    raise BuildError(f"{what} failed", "read what it says above", output, program=command[0])


def masked(output: str, secret: Mapping[str, str]) -> str:
    """Hides each line of a secret, because docker puts the time before it. And each long word,
    because a step may print only the token of an .npmrc. A line such as `}` tells nothing."""
    values = "\n".join(secret.values())
    parts = {*re.findall(r"\S.{2,}\S", values), *re.findall(r"[\w+/-]{16,}", values)}
    for part in sorted(parts, key=len, reverse=True):
        output = output.replace(part, "[secret]")
    return output


if __name__ == "__main__":
    # Ctrl-C in `pulumi up` sends SIGTERM: the exported files are deleted all the same.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        print(json.dumps(main(BuildRequest.read(sys.argv[1]))))
    except BuildError as failed:
        sys.exit(str(failed))
