"""Builds base images from local files, so that no public registry is needed.

The `go` image, with the local Go and a static busybox, replaces golang:alpine in application
builds. Each node imports four more images: the pod sandbox, Redis, Python and CoreDNS.
"""

import hashlib
import re
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from pathlib import Path
from typing import Final

from rehearsal.home import EXAMPLE, Home, RehearsalError
from rehearsal.kubelet import router
from rehearsal.registry.buildkit import BuildKit
from rehearsal.registry.gitea import USER
from rehearsal.tools import binaries
from rehearsal.tools.go import download_modules, go_root

PAUSE: Final = "honeydue.test/pause:1"
_REDIS: Final = "honeydue.test/redis:1"
_DNS: Final = "honeydue.test/coredns:1"
_PYTHON: Final = "honeydue.test/python:1"
LOCAL: Final = {"python": _PYTHON, "redis": _REDIS, "mirrored-coredns-coredns": _DNS}
"""The last part of a public image's name → the image that runs in its place."""
API: Final = f"http://{router.NODE_LOCAL}:6443"
_COREFILE: Final = f"""\
cluster.local:53 {{
    errors
    kubernetes cluster.local {{
        endpoint {API}
    }}
    cache 30
    loadbalance
}}
.:53 {{
    template IN A {{
        answer "{{{{ .Name }}}} 60 IN A {router.INTERNET}"
    }}
    template ANY ANY {{
        rcode NOERROR
    }}
}}
"""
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
_NODE_IMAGE: Final = """\
FROM scratch
COPY --chmod=755 root /
RUN ["/bin/busybox", "--install", "-s", "/bin"]
ENV LD_LIBRARY_PATH=/lib
"""
# Use fast compression, since the image only travels over loopback.
_PACKED: Final = (
    "rewrite-timestamp=true,oci-mediatypes=true,"
    "compression=zstd,compression-level=1,force-compression=true"
)


def go_image(builder: BuildKit, server: str, scratch: Path) -> str:
    """Return the reference, with digest, of the base image that contains the Go toolchain.

    Build and push the image if the registry `server` does not have it.

    `scratch` holds the temporary build context.
    """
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
        raise RehearsalError(f"{image} was pushed, but the registry {server} cannot find it")
    return f"{image}@{digest}"


def node_images(home: Home) -> Path:
    """Return the directory of the image tarballs that each node imports into containerd."""
    return home.registry / "node-images"


def make_node_images(builder: BuildKit, home: Home) -> None:
    """Build the image tarballs that nodes import (pause, Redis, Python, CoreDNS), if missing."""
    folder = node_images(home)
    folder.mkdir(parents=True, exist_ok=True)
    redis = [binaries.SERVERS.bin / f"redis-{name}" for name in ("server", "cli", "check-aof")]
    recipes = {
        # A waiting shell reaps orphans, as the real pause container does.
        PAUSE: ([], 'ENTRYPOINT ["sh", "-c", "sleep 2147483647 & wait"]'),
        _REDIS: ([*redis, Path("/usr/bin/getent")], ""),
        _PYTHON: (
            [Path(sys.executable).with_name("python")],
            "ENV PYTHONHOME=/usr SSL_CERT_FILE=/ca.crt",
        ),
        _DNS: ([binaries.DNS.bin / "coredns"], 'COPY Corefile /\nENTRYPOINT ["coredns"]'),
    }
    for name, (programs, instructions) in recipes.items():
        archive = folder / f"{name.rpartition('/')[2]}.tar"
        if archive.exists():
            continue
        with tempfile.TemporaryDirectory(dir=folder) as scratch:
            context = Path(scratch)
            for program in (_busybox(), *programs):
                _copy_with_libraries(program, context / "root")
            if name == _PYTHON:
                _copy_standard_library(context / "root")
                if home.edge_ca.exists():
                    shutil.copy(home.edge_ca, context / "root/ca.crt")
            (context / "Corefile").write_text(_COREFILE)
            (context / "Dockerfile").write_text(_NODE_IMAGE + instructions)
            output = f"type=docker,name={name},dest={context / 'image'}"
            builder.build(["--provenance=false", "--output", output, scratch])
            (context / "image").rename(archive)


def _copy_standard_library(root: Path) -> None:
    library = Path(sysconfig.get_path("stdlib"))
    unneeded = shutil.ignore_patterns("*-packages", "test", "__pycache__", "config-*", "*tkinter*")
    copy = root / "usr/lib" / library.name
    shutil.copytree(library, copy, ignore=unneeded, ignore_dangling_symlinks=True)
    for extension in copy.glob("lib-dynload/*.so"):
        _copy_with_libraries(library / extension.relative_to(copy), root)
        (root / "bin" / extension.name).unlink()


def _copy_with_libraries(program: Path, root: Path) -> None:
    listed = subprocess.run(["ldd", program.resolve()], capture_output=True, text=True, check=False)
    files = {f"bin/{program.name}": str(program)}
    files |= {f"lib/{name}": file for name, file in re.findall(r"(\S+) => (/.+) \(", listed.stdout)}
    files |= {loader[1:]: loader for loader in re.findall(r"(?m)^\s*(/\S+)", listed.stdout)}
    for name, source in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, root / name)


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
    """Find a statically linked busybox, because the base image has no C library."""
    busybox = shutil.which("busybox")
    if busybox and b"/ld-" not in Path(busybox).read_bytes()[: 1 << 12]:  # no program interpreter
        return Path(busybox)
    raise RehearsalError(
        "the base image needs a statically linked busybox, and none is installed\n"
        "  fix: apt-get install -y busybox-static"
    )
