"""Base images where no public registry can be reached: made of what this machine has.

Only one is needed: `go`, with the machine's own Go and a static busybox, stands in for
golang:alpine when the application is built. What runs needs no base: it is `FROM scratch`.
"""

import hashlib
import shutil
import tempfile
from pathlib import Path
from typing import Final

from rehearsal.home import EXAMPLE, Home, RehearsalError
from rehearsal.registry.buildkit import BuildKit
from rehearsal.registry.gitea import USER
from rehearsal.tools.go import download_modules, go_root

PAUSE: Final = "honeydue.test/pause:1"
_LEFT_OUT: Final = ("testdata", "*_test.go", "__pycache__")
_UNNEEDED: Final = ("src/cmd", "test", "api", "doc")  # the tools themselves are in pkg
_DOCKERFILE: Final = """\
FROM scratch AS files
COPY busybox /bin/busybox
# /tmp, and the shell that every RUN is given to.
RUN ["/bin/busybox", "sh", "-c", \
"/bin/busybox mkdir -p /usr/bin /root /go && /bin/busybox mkdir -m 1777 /tmp \
&& /bin/busybox --install -s /bin \
&& echo root:x:0:0:root:/root:/bin/sh > /etc/passwd && echo root:x:0: > /etc/group"]
COPY go /usr/local/go
COPY modules/cache/download /modules

FROM files
ENV PATH=/usr/local/go/bin:/go/bin:/usr/bin:/bin GOPATH=/go GOTOOLCHAIN=local
ENV GOPROXY=file:///modules
WORKDIR /go
"""
# Compressed lightly: it goes over loopback only, while someone waits.
_PACKED: Final = (
    "rewrite-timestamp=true,oci-mediatypes=true,"
    "compression=zstd,compression-level=1,force-compression=true"
)


def go_image(builder: BuildKit, server: str, scratch: Path) -> str:
    """The reference, with digest, of the `go` image in the registry; pushed if it is not there.

    `scratch`: a folder for the build's context, emptied again."""
    busybox, go = _busybox(), go_root(EXAMPLE)
    version = (go / "VERSION").read_text().split()[0].removeprefix("go")
    recipe = hashlib.sha256(
        repr((_DOCKERFILE, _PACKED, _LEFT_OUT, _UNNEEDED)).encode() + busybox.read_bytes()
    )
    recipe.update((EXAMPLE / "go.sum").read_bytes())
    image = f"{server}/{USER}/go:{version}-{recipe.hexdigest()[:8]}"
    digest = builder.digest(image)
    if digest is None:
        scratch.mkdir(parents=True, exist_ok=True)
        output = f"type=image,name={image},push=true,{_PACKED}"
        with tempfile.TemporaryDirectory(dir=scratch) as folder:
            _fill(Path(folder), go, busybox)
            epoch = ("--build-arg", "SOURCE_DATE_EPOCH=0")
            builder.build(["--provenance=false", *epoch, "--output", output, folder], server)
        digest = builder.digest(image)
    if digest is None:
        raise RehearsalError(f"{server} took {image}, and does not have it")
    return f"{image}@{digest}"


def pause_file(home: Home) -> Path:
    return home.registry / "pause.tar"


def pause_image(builder: BuildKit, file: Path) -> None:
    """What keeps a pod's namespaces while its containers come and go."""
    if file.exists():
        return
    with tempfile.TemporaryDirectory(dir=file.parent) as folder:
        shutil.copy(_busybox(), Path(folder) / "sleep")
        command = 'FROM scratch\nCOPY sleep /\nENTRYPOINT ["/sleep", "2147483647"]\n'
        (Path(folder) / "Dockerfile").write_text(command)
        new = file.with_suffix(".new")
        output = f"type=docker,name={PAUSE},dest={new}"
        builder.build(["--provenance=false", "--output", output, folder])
        new.rename(file)


def _fill(folder: Path, go: Path, busybox: Path) -> None:
    (folder / "Dockerfile").write_text(_DOCKERFILE)
    shutil.copy(busybox, folder / "busybox")
    (folder / "busybox").chmod(0o755)
    download_modules(EXAMPLE, folder / "modules")  # a build has no network
    unwanted = shutil.ignore_patterns(*_LEFT_OUT)

    def left_out(inside: str, names: list[str]) -> set[str]:
        tools = {name for name in names if str(Path(inside, name).relative_to(go)) in _UNNEEDED}
        return unwanted(inside, names) | tools

    shutil.copytree(go, folder / "go", ignore=left_out, ignore_dangling_symlinks=True)


def _busybox() -> Path:
    """A static busybox: the base image has no C library for any other."""
    busybox = shutil.which("busybox")
    if busybox and b"/ld-" not in Path(busybox).read_bytes()[: 1 << 12]:  # no program interpreter
        return Path(busybox)
    raise RehearsalError(
        "the base image needs a shell that stands alone, and there is no static busybox\n"
        "  fix: apt-get install -y busybox-static"
    )
